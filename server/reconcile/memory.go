package reconcile

import (
	"maps"
	"strings"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/change"
	"github.com/provisionr/provisionr/server/state"
)

// Memory is what one leader has observed and done during its term. It is not replicated: a new leader starts with an empty one,
// which can delay or repeat an action but never makes one unsafe.
type Memory struct {
	// Machines is keyed by machine id.
	Machines map[string]*MachineMemory
	// Presence is the connection state of agents, by machine id. A machine without an entry is unknown.
	Presence map[string]Presence
	// LastReturn is when an agent that was backing off last connected.
	LastReturn time.Time
	// Published is when this leader last stored why a pool's change waits.
	Published map[string]time.Time
	// Ensured is the generation of each network that its provider has set up.
	Ensured map[string]uint64
	// Firewalls are the firewall groups that have been set up, by pool.
	Firewalls map[string]EnsuredFirewall
	// Health is the latest result of each pool's checks.
	Health map[string]change.Health
	// Surveys and Sizings hold the latest job survey and scaling decision of each pool.
	Surveys map[string]JobSurvey
	Sizings map[string]Sizing
	// Unexplained is since when complete lists have shown an instance that has no record, by PROVIDER/MACHINE.
	Unexplained map[string]time.Time
	// Blocked holds the errors that keep machines from launching, by the [Action.Key] of the failing Ensure, EnsureFirewall or Begin.
	Blocked map[string]string
}

// MachineMemory is the part of [Memory] that concerns one machine. A zero time means that the event has not happened.
type MachineMemory struct {
	// DownSince is since when every complete list has shown the machine as absent or not running.
	DownSince time.Time
	// BehindSince is since when the machine has differed from its desired state.
	BehindSince time.Time
	// RestartedFor is the newest generation for which the machine has had a turn or started a service.
	RestartedFor uint64
	// SteadySince is since when it has had its target generation with every service up, until that generation is proven on it.
	SteadySince time.Time
	// Knocking is what its ports answered at Knocked, if its agent is silent.
	Knocking *Knocking
	Knocked  time.Time
	// MayInterrupt is set while a machine has its turn or is coming up, and afterwards until it has reported on the current desired
	// state. A change that is committed just before that time ends still reaches the agent with permission to interrupt. A new leader
	// assumes that this may have happened to any machine.
	MayInterrupt bool
	// OwnLaunch is set if this leader committed every launch attempt, so that no call of another leader can be in flight.
	// LaunchEnded is then when the last call that may have created an instance returned.
	OwnLaunch   bool
	LaunchEnded time.Time
	// Refused is the launch attempt that the provider refused without creating anything, or 0.
	Refused uint32
	// When each of these actions last succeeded: Prune, Terminate, Reboot, Leave, UpgradeAgent.
	Pruned, Terminated, RebootAsked, Left, Upgraded time.Time
}

// NewMemory returns an empty Memory.
func NewMemory() Memory {
	return Memory{
		Machines: map[string]*MachineMemory{}, Presence: map[string]Presence{}, Ensured: map[string]uint64{},
		Firewalls: map[string]EnsuredFirewall{}, Health: map[string]change.Health{}, Unexplained: map[string]time.Time{},
		Blocked: map[string]string{}, Surveys: map[string]JobSurvey{}, Sizings: map[string]Sizing{}, Published: map[string]time.Time{},
	}
}

// Machine returns a machine's entry for writing, and adds it if it is missing.
func (m *Memory) Machine(id string) *MachineMemory {
	if m.Machines[id] == nil {
		m.Machines[id] = &MachineMemory{}
	}
	return m.Machines[id]
}

// recall returns a copy of a machine's entry, or the zero value.
func (m *Memory) recall(id string) MachineMemory {
	if known := m.Machines[id]; known != nil {
		return *known
	}
	return MachineMemory{}
}

// trackProgress starts and stops the clocks of machines that differ from their desired state.
func (t *term) trackProgress(s *state.Snapshot, now time.Time) {
	for pool := range s.Pools() {
		for m := range s.MachinesOf(pool.GetMetadata().GetName()) {
			if !liveRecord(m) {
				continue
			}
			status, known := m.GetStatus(), t.Machine(m.GetMetadata().GetName())
			// An heir cannot be proven before it has the slot, so converging is enough.
			if status.GetAgent().GetConverged() && (status.GetProvenGeneration() == state.Wanted(pool, m) ||
				s.Slot(m.GetSpec().GetSlot()).GetHeir() == m.GetMetadata().GetName()) {
				known.BehindSince = time.Time{}
			} else if known.BehindSince.IsZero() {
				known.BehindSince = now
			}
			t.trackServices(s, pool, m, now)
			known.MayInterrupt = t.mayInterrupt(s, m, known.MayInterrupt || t.observed.IsZero())
			if status.GetReboot() == nil {
				known.RebootAsked = time.Time{}
			}
			if status.GetAgent().GetTakesTurns() {
				known.Upgraded = time.Time{} // A restore can bring back the old agent's status, and that is no failed upgrade.
			}
		}
	}
}

// trackServices updates what the watch of a first wave depends on.
func (t *term) trackServices(s *state.Snapshot, pool *provisionrv1.Pool, m *provisionrv1.Machine, now time.Time) {
	id, status, agent, wanted := m.GetMetadata().GetName(), m.GetStatus(), m.GetStatus().GetAgent(), state.Wanted(pool, m)
	known := t.Machine(id)
	if status.GetPhase() != unreachable {
		known.Knocking, known.Knocked = nil, time.Time{}
	}
	restarts := status.GetTurn() != nil && status.GetProvenGeneration() != wanted || agent.GetPoolGeneration() == wanted && agent.GetStartedServices()
	if restarts && state.Served(m) && m.GetSpec().GetPoolGeneration() != wanted {
		known.RestartedFor = wanted
	}
	watched := known.RestartedFor > status.GetProvenGeneration() && applied(m, wanted, func(id string) string { return t.DesiredHash(s, id) })
	// An agent withdraws its proven hash when a service starts or crashes. A change of membership only moves it on.
	switch up := watched && status.GetPhase() == ready && agent.GetProvenHash() != "" && !agent.GetFailed(); {
	case !up:
		known.SteadySince = time.Time{}
	case known.SteadySince.IsZero() && agent.GetConverged() && agent.GetProvenHash() == agent.GetDesiredHash():
		known.SteadySince = now
	}
}

// applied reports whether a machine's agent has run a generation. It reports nothing for one that leaves its desired state as it is.
func applied(m *provisionrv1.Machine, generation uint64, desiredHash func(machineID string) string) bool {
	agent := m.GetStatus().GetAgent()
	return agent.GetPoolGeneration() == generation || agent.GetDesiredHash() == desiredHash(m.GetMetadata().GetName())
}

// mayInterrupt returns the next value of [MachineMemory.MayInterrupt].
func (t *term) mayInterrupt(s *state.Snapshot, m *provisionrv1.Machine, before bool) bool {
	status := m.GetStatus()
	switch {
	case status.GetTurn() != nil:
		return true
	case status.GetPhase() != ready:
		return !state.Served(m)
	}
	// An agent that cannot run a state reports its failure under the previous hash.
	return before && !status.GetAgent().GetFailed() && status.GetAgent().GetDesiredHash() != t.DesiredHash(s, m.GetMetadata().GetName())
}

// trackPresence records which agents are connected, and since when the others have been silent.
func (t *term) trackPresence(s *state.Snapshot, now time.Time) {
	connected, complete := t.Sessions.Connected()
	var missed []string
	for m := range s.Machines() {
		id := m.GetMetadata().GetName()
		if !m.GetStatus().GetSessionSeen() || m.GetStatus().GetPhase() == gone {
			delete(t.Presence, id)
			continue
		}
		seen := t.Presence[id]
		switch {
		case connected[id]:
			if seen.BacksOff {
				t.LastReturn = now
			}
			if !seen.SilentSince.IsZero() || m.GetStatus().GetPhase() == unreachable {
				seen.Back = now
			}
			seen = Presence{Connected: true, Back: seen.Back, Returned: seen.Returned}
			if m.GetStatus().GetPhase() == unreachable {
				seen.Returned = now
			}
		case seen.SilentSince.IsZero():
			seen = Presence{SilentSince: now, Unsure: !complete, BacksOff: t.observed.IsZero(), Returned: seen.Returned}
		default:
			seen.Unsure = !complete
		}
		t.Presence[id] = seen
		if !seen.Connected && m.GetStatus().GetPhase() <= degraded {
			missed = append(missed, id)
		}
	}
	// A leader that was frozen or cut off keeps its term, and finds most agents gone.
	if len(missed) > 1 && 2*len(missed) > len(t.Presence) {
		for _, id := range missed {
			seen := t.Presence[id]
			seen.BacksOff = true
			t.Presence[id] = seen
		}
	}
	trackOutages(s, t.Presence, t.observed, now)
	t.observed = now
}

// forgetDeleted drops what is remembered of machines, pools, networks and providers that no longer exist.
func (t *term) forgetDeleted(s *state.Snapshot) {
	noMachine := func(id string) bool { return !liveRecord(s.Machine(id)) }
	noPool := func(name string) bool { return s.Pool(name) == nil }
	noNetwork := func(name string) bool { return s.Network(name) == nil }
	deleteIf(t.Machines, noMachine)
	deleteIf(t.Presence, noMachine)
	deleteIf(t.Health, noPool)
	deleteIf(t.Published, noPool)
	deleteIf(t.Surveys, noPool)
	deleteIf(t.Sizings, func(name string) bool { return s.Pool(name).GetSpec().GetScaling() == nil })
	deleteIf(t.Ensured, noNetwork)
	t.market.prune(noPool)
	deleteIf(t.Unexplained, func(key string) bool {
		name, id, _ := strings.Cut(key, "/")
		return !noMachine(id) || t.accounts[name] == nil
	})
	deleteIf(t.Blocked, func(key string) bool {
		kind, name, _ := strings.Cut(key, "/")
		_, pool, _ := strings.Cut(name, "/")
		return kind == "machine" && noMachine(name) || kind == "network" && noNetwork(name) || kind == "firewall" && noPool(pool)
	})
}

func deleteIf[V any](m map[string]V, drop func(string) bool) {
	maps.DeleteFunc(m, func(key string, _ V) bool { return drop(key) })
}
