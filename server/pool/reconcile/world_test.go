package reconcile_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// world is the test fixture of this package: the real control loop and state machine, with fake agents and one fake cloud.
type world struct {
	*reconciletest.World
	cloud *providertest.Cloud
	// allowRelaunches is set by tests in which one machine may be launched more than once, for example because its instance was removed
	// externally.
	allowRelaunches bool
}

// inWorld runs f in virtual time with a new world.
func inWorld(t *testing.T, f func(ctx context.Context, w *world)) {
	t.Helper()
	inOrder(t, 0, f)
}

// inOrder is like inWorld, with a seed for the order of concurrent steps (reconciletest.Config.Order).
func inOrder(t *testing.T, order uint64, f func(ctx context.Context, w *world)) {
	t.Helper()
	w := &world{cloud: &providertest.Cloud{
		Latency: 20 * time.Millisecond, Capabilities: provider.Capabilities{SettleWindow: 3 * time.Second},
	}}
	reconciletest.Run(t, reconciletest.Config{
		Providers: map[string]provider.Provider{"local": w.cloud.Provider(reconciletest.ClusterID)},
		Objects: []*provisionrv1.Object{
			reconciletest.ProviderObject("local"), reconciletest.NetworkObject("local", "local", "10.88.0.0/24", true),
		},
		Order:     order,
		Instances: w.instances,
		Check:     func(*reconciletest.World) { w.checkOneMachinePerSlot(t) },
	}, func(ctx context.Context, inner *reconciletest.World) {
		w.World = inner
		f(ctx, w)
	})
}

func (w *world) instances() []reconciletest.Instance {
	var out []reconciletest.Instance
	for _, i := range w.cloud.Instances() {
		out = append(out, reconciletest.Instance{
			MachineID: i.MachineID, ProviderID: i.ProviderID, Slot: i.Request.GetSlot(), Running: i.State == provider.Running,
		})
	}
	return out
}

// checkOneMachinePerSlot checks that the cloud has at most one machine for each slot, apart from replacements and machines that
// have handed their slot over.
func (w *world) checkOneMachinePerSlot(t *testing.T) {
	t.Helper()
	seen := map[string]string{}
	s := w.Read()
	for _, i := range w.cloud.Instances() {
		slot := i.Request.GetSlot()
		role, phase := s.Slot(slot), s.Machine(i.MachineID).GetStatus().GetPhase()
		if n := w.cloud.Launched(i.MachineID); n > 1 && !w.allowRelaunches {
			t.Errorf("machine %s was made %d times", i.MachineID, n)
		}
		leaving := phase == provisionrv1.Phase_PHASE_DRAINING || phase == provisionrv1.Phase_PHASE_TERMINATING
		if role.GetHeir() == i.MachineID || leaving && role.GetHolder() != i.MachineID {
			continue
		}
		if other, twice := seen[slot]; twice && other != i.MachineID {
			t.Errorf("slot %s is doubled: machines %s and %s", slot, other, i.MachineID)
		}
		seen[slot] = i.MachineID
	}
}

// change changes the instance of a slot's holder and returns the machine's id.
func (w *world) change(slot string, change func(*providertest.Instance) (remove bool)) string {
	id := w.Read().MachineNamed(slot).GetMetadata().GetName()
	w.cloud.Change(id, change)
	return id
}

// events counts the events of a reason.
func (w *world) events(reason string) (n int) {
	for e := range w.Read().Events(0) {
		if e.GetReason() == reason {
			n++
		}
	}
	return n
}

// deleteMachinesInOutage deletes the machines whose repair is postponed by a suspected outage, as their status advises an operator to do.
func (w *world) deleteMachinesInOutage(s *state.Snapshot) {
	for m := range s.Machines() {
		next := state.WithRepair(m).GetStatus().GetFailure().GetNext()
		if strings.HasPrefix(next, "it is not replaced for now: many") && m.GetMetadata().GetDeleted() == nil {
			w.Remove("machines", m.GetMetadata().GetName())
		}
	}
}
