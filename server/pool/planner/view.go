package planner

import (
	"slices"
	"time"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// View is the input of a plan, apart from the current time.
type View struct {
	// Snapshot is the committed state.
	Snapshot *state.Snapshot
	Memory
	// Listings are the newest lists of instances, by provider name. Nothing is known about the instances of a provider without an entry.
	Listings map[string]Listing
	// Unauthorized holds the error of each provider that rejects the credentials for listing, by provider name.
	Unauthorized map[string]string
	// ListFailures has an entry for each provider whose list requests keep failing, by provider name.
	ListFailures map[string]Unanswered
	// Groups are the newest lists of firewall groups, by provider name.
	Groups map[string]Groups
	// AgentProgram returns the SHA-256 of the servers' agent binary for a GOARCH, or nil. If unset, no agent is upgraded.
	AgentProgram func(goarch string) []byte
	// DesiredHash returns the hash of the desired state that a machine's agent would be given now.
	DesiredHash func(machineID string) string
	// CanProbePorts is set if the leader can probe the ports of machines whose agents are disconnected.
	CanProbePorts bool
}

// Listing is one list of a provider's instances.
type Listing struct {
	// Complete is set if the list has all the provider's instances. Otherwise only Capabilities and HasFirewallGroups are valid.
	Complete bool
	// Started is when listing began. The list includes everything that existed before then.
	Started time.Time
	// Instances is keyed by machine id, and omits those that are gone.
	Instances map[string]provider.Instance
	// Duplicates holds the sorted provider ids of the live instances of each machine that is listed more than once.
	Duplicates map[string][]string
	// HasFirewallGroups is set if the provider has firewall groups.
	HasFirewallGroups bool
	// Capabilities of the provider.
	Capabilities provider.Capabilities
}

// running reports whether the machine is listed as starting or running.
func (l Listing) running(machineID string) bool {
	i, ok := l.Instances[machineID]
	return ok && startingOrRunning(i)
}

// sameAs reports whether another list says the same of a machine.
func (l Listing) sameAs(other Listing, machineID string) bool {
	a, b := l.Instances[machineID], other.Instances[machineID]
	notices := sameNotice(a.Notice, b.Notice)
	a.Notice, b.Notice = nil, nil
	return a == b && notices && slices.Equal(l.Duplicates[machineID], other.Duplicates[machineID])
}

func startingOrRunning(i provider.Instance) bool {
	return i.State == provider.Starting || i.State == provider.Running
}

// Presence is what a leader has seen of an agent.
type Presence struct {
	Connected bool
	// SilentSince is when this leader first missed the agent; zero while connected.
	SilentSince time.Time
	// Unsure is set if the agent might be connected to a server that does not respond, or be rejected by a server that lags behind.
	Unsure bool
	// BacksOff is set if the agent may be in reconnect backoff after an outage of the servers: this leader has not seen it yet, or has
	// lost most agents at once.
	BacksOff bool
	// ConnectedAt is when the agent last connected.
	ConnectedAt time.Time
	// ReachableAgainAt is when the agent last connected after its machine had been unreachable.
	ReachableAgainAt time.Time
	// SilenceInOutages is the total time, within the agent's current silence, during which many agents were silent at once.
	SilenceInOutages time.Duration
	// inOutage is set while the agent is one of many that are silent at once.
	inOutage bool
}

// Times that are the same for all pools.
const (
	// LaunchTimeout bounds one call of Launch.
	LaunchTimeout = 10 * time.Minute
	// OrphanGrace is how long an instance without a machine record is left running.
	OrphanGrace = 10 * time.Minute
	// RestoredGrace is the minimum grace period after a snapshot restore. The snapshot lacks machines created after it, and an
	// operator needs time to notice that and restore a newer one.
	RestoredGrace = time.Hour
	// ForgetAfter is how long the record of a machine that is gone is kept.
	ForgetAfter = time.Hour
	// downFor is how long a booting machine must be down before it counts as lost: lists may lag.
	downFor = 10 * time.Second
	// maxListAge is how old a list of instances may be to justify giving up a machine.
	maxListAge = 30 * time.Second
	// runningSilenceFactor is the multiple of safety.silentAfter for which a running machine's agent may be disconnected before the machine is
	// repaired.
	runningSilenceFactor = 10
)

// Add adds an instance. Among duplicates, the live instance with the lowest id represents the machine, and all live ones are kept in
// Duplicates for pruning.
func (l *Listing) Add(i provider.Instance) {
	before, twice := l.Instances[i.MachineID]
	if !twice {
		l.Instances[i.MachineID] = i
		return
	}
	living := l.Duplicates[i.MachineID]
	if len(living) == 0 && startingOrRunning(before) {
		living = []string{before.ProviderID}
	}
	if startingOrRunning(i) {
		living = append(living, i.ProviderID)
	}
	if len(living) > 0 {
		if l.Duplicates == nil {
			l.Duplicates = map[string][]string{}
		}
		slices.Sort(living)
		l.Duplicates[i.MachineID] = living
	}
	onlyNewIsLive := startingOrRunning(i) && !startingOrRunning(before)
	winsByID := startingOrRunning(i) == startingOrRunning(before) && i.ProviderID < before.ProviderID
	if onlyNewIsLive || winsByID {
		l.Instances[i.MachineID] = i
	}
}
