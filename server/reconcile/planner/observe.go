package planner

import (
	"maps"
	"strings"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Observe brings the memory up to date before a plan. connected holds the machines whose agents have a session, and complete is false
// if a member has not told of its own.
func (mem *Memory) Observe(s *state.Snapshot, desiredHash func(machineID string) string, connected map[string]bool, complete bool, now time.Time) {
	mem.trackProgress(s, desiredHash, now)
	mem.trackPresence(s, connected, complete, now)
	mem.forgetDeleted(s)
}

// ObserveListing tracks, from a complete list of a provider, since when machines are down and instances are orphaned.
func (mem *Memory) ObserveListing(s *state.Snapshot, providerName string, l Listing) {
	for m := range s.Machines() {
		id := m.GetMetadata().GetName()
		if m.GetSpec().GetProvider() != providerName || m.GetStatus().GetPhase() == gone {
			continue
		}
		if known := mem.Machine(id); l.running(id) {
			known.DownSince = time.Time{}
		} else if known.DownSince.IsZero() {
			known.DownSince = l.Started
		}
	}
	for id := range l.Instances {
		key := instanceKey(providerName, id)
		if _, known := mem.Unexplained[key]; !known && !LiveRecord(s.Machine(id)) {
			mem.Unexplained[key] = l.Started
		}
	}
	deleteIf(mem.Unexplained, func(key string) bool {
		name, id, _ := strings.Cut(key, "/")
		_, listed := l.Instances[id]
		return name == providerName && !listed
	})
}

// trackProgress starts and stops the clocks of machines that differ from their desired state.
func (mem *Memory) trackProgress(s *state.Snapshot, desiredHash func(machineID string) string, now time.Time) {
	for pool := range s.Pools() {
		for m := range s.MachinesOf(pool.GetMetadata().GetName()) {
			if !LiveRecord(m) {
				continue
			}
			status, known := m.GetStatus(), mem.Machine(m.GetMetadata().GetName())
			// An heir cannot be proven before it has the slot, so converging is enough.
			arrived := status.GetAgent().GetConverged() && (status.GetProvenGeneration() == state.Wanted(pool, m) ||
				s.Slot(m.GetSpec().GetSlot()).GetHeir() == m.GetMetadata().GetName())
			// The wait for an upgrade of the agent, which is long in a large wave, does not count towards the change's deadline.
			withheld := status.GetAgent() != nil && status.GetFailure().GetKind() == provisionrv1.FailureKind_FAILURE_KIND_BLOCKED
			if arrived || withheld {
				known.BehindSince = time.Time{}
			} else if known.BehindSince.IsZero() {
				known.BehindSince = now
			}
			known.trackMaintenance(s.InMaintenance(m), now)
			mem.trackServices(pool, m, desiredHash, now)
			known.MayInterrupt = mayInterrupt(m, desiredHash, known.MayInterrupt || mem.observed.IsZero())
			if status.GetReboot() == nil {
				known.RebootAsked = time.Time{}
			}
			if upToDate(s, status.GetAgent()) {
				known.Upgraded = time.Time{} // A restore can bring back the old agent's status, and that is no failed upgrade.
			}
		}
	}
}

// trackServices updates what the watch of a first wave depends on.
func (mem *Memory) trackServices(pool *provisionrv1.Pool, m *provisionrv1.Machine, desiredHash func(machineID string) string, now time.Time) {
	id, status, agent, wanted := m.GetMetadata().GetName(), m.GetStatus(), m.GetStatus().GetAgent(), state.Wanted(pool, m)
	known := mem.Machine(id)
	if status.GetPhase() != unreachable {
		known.Knocking, known.Knocked = nil, time.Time{}
	}
	restarts := status.GetTurn() != nil && status.GetProvenGeneration() != wanted || agent.GetPoolGeneration() == wanted && agent.GetStartedServices()
	if restarts && state.Served(m) && m.GetSpec().GetPoolGeneration() != wanted {
		known.RestartedFor = wanted
	}
	watched := known.RestartedFor > status.GetProvenGeneration() && applied(m, wanted, desiredHash)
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
func mayInterrupt(m *provisionrv1.Machine, desiredHash func(machineID string) string, before bool) bool {
	status := m.GetStatus()
	switch {
	case status.GetTurn() != nil:
		return true
	case status.GetPhase() != ready:
		return !state.Served(m)
	}
	// An agent that cannot run a state reports its failure under the previous hash.
	return before && !status.GetAgent().GetFailed() && status.GetAgent().GetDesiredHash() != desiredHash(m.GetMetadata().GetName())
}

// trackPresence records which agents are connected, and since when the others have been silent.
func (mem *Memory) trackPresence(s *state.Snapshot, connected map[string]bool, complete bool, now time.Time) {
	var missed []string
	for m := range s.Machines() {
		id := m.GetMetadata().GetName()
		if !m.GetStatus().GetSessionSeen() || m.GetStatus().GetPhase() == gone {
			delete(mem.Presence, id)
			continue
		}
		seen := mem.Presence[id]
		switch {
		case connected[id]:
			if seen.BacksOff {
				mem.LastReturn = now
			}
			if !seen.SilentSince.IsZero() || m.GetStatus().GetPhase() == unreachable {
				seen.Back = now
			}
			seen = Presence{Connected: true, Back: seen.Back, Returned: seen.Returned}
			if m.GetStatus().GetPhase() == unreachable {
				seen.Returned = now
			}
		case seen.SilentSince.IsZero():
			seen = Presence{SilentSince: now, Unsure: !complete, BacksOff: mem.observed.IsZero(), Returned: seen.Returned}
		default:
			seen.Unsure = !complete
		}
		mem.Presence[id] = seen
		if !seen.Connected && m.GetStatus().GetPhase() <= degraded {
			missed = append(missed, id)
		}
	}
	// A leader that was frozen or cut off keeps its term, and finds most agents gone.
	if len(missed) > 1 && 2*len(missed) > len(mem.Presence) {
		for _, id := range missed {
			seen := mem.Presence[id]
			seen.BacksOff = true
			mem.Presence[id] = seen
		}
	}
	trackOutages(s, mem.Presence, mem.observed, now)
	mem.observed = now
}

// forgetDeleted drops what is remembered of machines, pools, networks and providers that no longer exist.
func (mem *Memory) forgetDeleted(s *state.Snapshot) {
	noMachine := func(id string) bool { return !LiveRecord(s.Machine(id)) }
	noPool := func(name string) bool { return s.Pool(name) == nil }
	noNetwork := func(name string) bool { return s.Network(name) == nil }
	deleteIf(mem.Machines, noMachine)
	deleteIf(mem.Presence, noMachine)
	deleteIf(mem.Health, noPool)
	deleteIf(mem.Published, noPool)
	deleteIf(mem.Surveys, noPool)
	deleteIf(mem.Sizings, func(name string) bool { return s.Pool(name).GetSpec().GetScaling() == nil })
	deleteIf(mem.Ensured, noNetwork)
	deleteIf(mem.Unexplained, func(key string) bool {
		name, id, _ := strings.Cut(key, "/")
		return !noMachine(id) || s.Provider(name) == nil
	})
	deleteIf(mem.Blocked, func(key string) bool {
		kind, name, _ := strings.Cut(key, "/")
		_, pool, _ := strings.Cut(name, "/")
		return kind == "machine" && noMachine(name) || kind == "network" && noNetwork(name) || kind == "firewall" && noPool(pool)
	})
}

func deleteIf[V any](m map[string]V, drop func(string) bool) {
	maps.DeleteFunc(m, func(key string, _ V) bool { return drop(key) })
}
