package session

import (
	"context"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/state"
)

// restFactor is the minimum ratio of rest to work. It limits a flood of changes to a sixth of a processor.
const restFactor = 5

// push sends each session its newest desired state until ctx ends. Changes are batched, but new sessions are served immediately.
func (h *Hub) push(ctx context.Context) {
	rest := time.NewTimer(0)
	defer rest.Stop()
	changed := h.watch()
	var due <-chan time.Time // Set to rest.C once something has changed.
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.fresh:
			h.pass(false)
		case <-changed:
			changed, due = nil, rest.C
		case <-due:
			changed, due = h.watch(), nil
			start := time.Now()
			h.pass(true)
			rest.Reset(max(h.cfg.PushInterval, restFactor*time.Since(start)))
		}
	}
}

func (h *Hub) watch() <-chan struct{} {
	return h.cfg.State.Watch(state.TablePools, state.TableMachines, state.TableSlots, state.TableClaims, state.TableZones,
		state.TableNetworks, state.TableMembers, state.TableAuthorities, state.TableCluster,
		state.TableVpns, state.TableVpnPeers, state.TableSecrets, state.TableRuns)
}

// pass offers the desired state to all sessions, or only to those that have not received one yet.
func (h *Hub) pass(all bool) {
	// The snapshot must be taken after the sessions were found current.
	sessions := slices.DeleteFunc(h.all(), func(s *session) bool { return !s.current.Load() })
	snapshot := h.cfg.State.Read()
	trusts := map[string]*agentv1.Trust{}
	for _, s := range sessions {
		if !all && s.out.started() {
			continue
		}
		m := snapshot.Machine(s.machine)
		if m == nil {
			s.end(errs.New(errs.Denied, "machine %s is not known any more", s.machine))
			continue
		}
		if err := checkStanding(m); err != nil {
			s.end(err)
			continue
		}
		compiled, err := h.compiler.Compile(snapshot, s.machine)
		if err != nil {
			h.cfg.Logger.Error("cannot compile desired state", "machine", s.machine, "error", err)
			continue
		}
		if trusts[s.network] == nil {
			trusts[s.network] = h.trust(snapshot, s.network)
		}
		s.out.offerTrust(trusts[s.network])
		// An agent would apply the part that it understands and ignore the rest. It keeps its last state until the leader has upgraded it.
		if compiled.Level <= s.level {
			s.out.offer(compiled)
		}
	}
}
