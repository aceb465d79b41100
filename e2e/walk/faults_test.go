package walk

import (
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/sim"
)

// injectMachineFault runs the script command "fault". target is "SLOT" for the slot's current machine, or "SLOT replacement" for the
// machine that is about to take over. The faults are:
//
//   - busy: the machine reports a running job.
//
//   - dies: the instance stops and cannot be started.
//
//   - vanishes: the instance disappears from the cloud.
//
//   - silent: only the agent stops responding.
//
//   - cut-off: as silent, but a restart does not help.
//
//   - spot, maintenance: the cloud announces that it will remove the instance in two minutes.
func (w *walk) injectMachineFault(fault, target string) error {
	m := w.holder(target)
	if slot, replacement := strings.CutSuffix(target, " replacement"); replacement {
		m = w.machine(w.Read().Slot(slot).GetHeir())
	}
	if m == nil {
		return errors.New("there is no such machine")
	}
	switch cloud := w.clouds[m.provider]; fault {
	case "busy":
		w.mu.Lock()
		defer w.mu.Unlock()
		w.busy[m.id] = true
		return nil
	case "dies":
		cloud.Change(m.id, func(i *sim.Instance) bool { i.State, i.Broken = provider.Stopped, true; return false })
		m.off, m.diedProtected = true, w.Read().Machine(m.id).GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY
	case "vanishes":
		cloud.Remove(reconciletest.ClusterID, m.id)
		m.off, m.diedProtected = true, false
	case "silent", "cut-off":
		m.silent, m.cutOff = true, fault == "cut-off"
	default:
		m.reclaimed = time.Now().Add(2 * time.Minute)
		cloud.Change(m.id, func(i *sim.Instance) bool {
			i.Notice = &provisionrv1.Notice{Kind: fault, At: timestamppb.New(m.reclaimed)}
			return false
		})
	}
	m.destroyed = m.destroyed || fault != "silent" && fault != "cut-off"
	w.allowDeletion(m)
	return nil
}

// switchOff stops a slot's machine, which can be started again. That normally does not justify deleting it: see
// [walk.mayBeReplacedWhenOff].
func (w *walk) switchOff(slot string) error {
	m := w.holder(slot)
	if m == nil {
		return errors.New("there is no such machine")
	}
	w.clouds[m.provider].PowerOff(m.id)
	m.off, w.pools[m.launch.Pool].mayHalt = true, true
	w.slot(m.slot).faults++
	return nil
}

// mayBeReplacedWhenOff reports whether the servers may replace a stopped machine instead of starting it: if its pool sets whenStopped
// to replace or has a jobs.done command, or if the machine has never been ready.
func (w *walk) mayBeReplacedWhenOff(m *machine) bool {
	s := w.Read().Pool(m.launch.Pool).GetSpec()
	neverReady := w.Read().Machine(m.id).GetStatus().GetProvenGeneration() == 0
	return s.GetSafety().GetWhenStopped() == "replace" || len(s.GetJobs().GetDone()) > 0 || neverReady
}

// allowDeletion records that a fault or the operator has justified deleting m, and halting its pool's rollout.
func (w *walk) allowDeletion(m *machine) {
	m.mayBeDeleted, w.pools[m.launch.Pool].mayHalt = true, true
	w.slot(m.slot).faults++
}

// setCloudFault makes a cloud fail all calls ("down"), run out of capacity ("full"), lose its responses ("deaf"), or work again ("well").
func (w *walk) setCloudFault(how, name string) error {
	cloud := w.clouds[name]
	cloud.SetCapacity("", "", -1)
	if how == "full" {
		cloud.SetCapacity("", "", 0)
	}
	cloud.SetFault(func(op, _ string) error {
		if how == "down" || how == "deaf" && (op == "lost-launch" || op == "lost-terminate") {
			return provider.Errorf(provider.Unknown, "connection reset")
		}
		return nil
	})
	for _, p := range w.pools {
		p.mayHalt, p.maySkipDrain = p.mayHalt || how != "well", p.maySkipDrain || how == "down"
	}
	return nil
}

// loseProvider powers off all machines of a cloud and runs `provider lost`, which accepts the loss of their data.
func (w *walk) loseProvider(name string) error {
	_ = w.setCloudFault("down", name)
	w.syncWithClouds()
	for _, m := range w.machines {
		if m.provider == name && !m.launch.ForImage {
			w.clouds[name].PowerOff(m.id)
			m.destroyed = true
			w.allowDeletion(m)
		}
	}
	answer, err := w.LoseProvider(w.ctx, &provisionrv1.LoseProviderRequest{Name: name})
	for _, slot := range append(slotName.FindAllString(answer.GetReason(), -1), answer.GetMachines()...) {
		w.slot(slot).acceptTotalLoss()
	}
	// A plan cannot know that the destination of a move will be declared lost.
	for _, p := range w.pools {
		p.predictions = slices.DeleteFunc(p.predictions, func(predicted prediction) bool {
			to := movesTo.FindStringSubmatch(predicted.line)
			return to != nil && strings.Contains(to[1], name)
		})
	}
	return err
}

func (w *walk) changeLeader(how string) error {
	if how == "dies" {
		w.leader.Kill()
	} else {
		w.leader.Depose()
	}
	w.lead()
	return nil
}

// heal ends all faults. Dead machines stay dead.
func (w *walk) heal() {
	for _, name := range providers {
		_ = w.setCloudFault("well", name)
	}
	for _, m := range w.machines {
		m.silent, m.cutOff = false, false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.busy)
}
