package reconcile

import (
	"time"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// View is all that a plan depends on beside the time.
type View struct {
	// Snapshot is the committed state.
	Snapshot *state.Snapshot
	Memory
	// Listings are the newest lists, by provider name. A provider without one is unknown.
	Listings map[string]Listing
	// Unauthorized says why a provider cannot be listed with the credentials that it is called with, by provider name.
	Unauthorized map[string]string
	// Unanswered are the providers that do not answer, by name.
	Unanswered map[string]Unanswered
	// Groups are the newest lists of firewall groups, by provider name.
	Groups map[string]Groups
	// AgentProgram is the SHA-256 of the agent that the servers hold for a GOARCH, or nil. Nil has none upgraded.
	AgentProgram func(goarch string) []byte
	// DesiredHash returns the hash of the desired state that a machine's agent would be given now.
	DesiredHash func(machineID string) string
	// LaunchAhead is how many machines of a provider may wait for their launch call. Zero means DefaultLaunchAhead.
	LaunchAhead int
	// OrphanGrace is how long an unexplained instance lives. Zero means DefaultOrphanGrace.
	OrphanGrace time.Duration
}

// Listing is one list of a provider's instances.
type Listing struct {
	// Known says that the list is complete. All else but Capabilities and Grouped is empty where it is not.
	Known bool
	// Started is when the list began: it shows all that was there before.
	Started time.Time
	// Instances by machine id, those that count as absent left out.
	Instances map[string]provider.Instance
	// Duplicates are the provider's ids, in order, of the instances that live of machines of which several are listed.
	Duplicates map[string][]string
	// Grouped says that the provider has firewall groups.
	Grouped bool
	// Capabilities of the provider.
	Capabilities provider.Capabilities
}

// running says whether the machine is listed as starting or running.
func (l Listing) running(machineID string) bool {
	i, ok := l.Instances[machineID]
	return ok && live(i)
}

func live(i provider.Instance) bool {
	return i.State == provider.Starting || i.State == provider.Running
}

// Presence is what a leader has seen of an agent.
type Presence struct {
	Connected bool
	// SilentSince is when this leader first missed the agent; zero while connected.
	SilentSince time.Time
	// Unsure says that some member could not be asked whether it has the agent.
	Unsure bool
	// Returned is when it last came back after its machine was unreachable.
	Returned time.Time
	// CutOff is for how much of its silence so many others were silent that the fault was likely between them and the servers;
	// cutOff says that this is so now.
	CutOff time.Duration
	cutOff bool
}

// Times that are the same for all pools.
const (
	// LaunchTimeout bounds one call of Launch.
	LaunchTimeout = 10 * time.Minute
	// DefaultLaunchAhead is how many machines of a provider may wait for their launch call: so many that calls never wait
	// for machines, so few that a machine's turn comes long before its deadline, and that a choice that is out of capacity
	// is asked for few times.
	DefaultLaunchAhead = 64
	// DefaultOrphanGrace is how long an instance that no record explains lives.
	DefaultOrphanGrace = 10 * time.Minute
	// RestoredGrace is how long it lives at least where a snapshot was restored, which does not know the machines made after it:
	// time to see that, and to restore a newer one.
	RestoredGrace = time.Hour
	// ForgetAfter is how long the record of a machine that is gone is kept.
	ForgetAfter = time.Hour
	// downFor is how long a booting machine must be down before it counts as lost: lists may lag.
	downFor = 10 * time.Second
	// hardSilence is how many times silent_after an agent may be silent while its machine seems to run.
	hardSilence = 10
)

func instanceKey(providerName, machineID string) string { return providerName + "/" + machineID }
