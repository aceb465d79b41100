package walk

import (
	"errors"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/sim"
)

// hit lets something happen to the machine of "SLOT", or to that of "SLOT replacement".
func (w *walk) hit(fault, target string) error {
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
		m.off = true
	case "vanishes":
		cloud.Remove(reconciletest.ClusterID, m.id)
		m.off = true
	case "silent":
		m.silent = true
	default:
		m.reclaimed = time.Now().Add(2 * time.Minute)
		cloud.Change(m.id, func(i *sim.Instance) bool {
			i.Notice = &provisionrv1.Notice{Kind: fault, At: timestamppb.New(m.reclaimed)}
			return false
		})
	}
	w.doom(m)
	return nil
}

// switchOff stops a slot's machine, which can be started again. That is no cause to delete it: see [walk.mayGoForItsStop].
func (w *walk) switchOff(slot string) error {
	m := w.holder(slot)
	if m == nil {
		return errors.New("there is no such machine")
	}
	w.clouds[m.provider].PowerOff(m.id)
	m.off, w.pools[m.launch.Pool].troubled = true, true
	w.slot(m.slot).faults++
	return nil
}

// mayGoForItsStop reports whether a machine that is off may be replaced for that: its pool says so, or it has never been ready.
func (w *walk) mayGoForItsStop(m *machine) bool {
	s := w.Read().Pool(m.launch.Pool).GetSpec()
	neverReady := w.Read().Machine(m.id).GetStatus().GetProvenGeneration() == 0
	return s.GetSafety().GetWhenStopped() == "replace" || len(s.GetJobs().GetDone()) > 0 || neverReady
}

func (w *walk) doom(m *machine) {
	m.doomed, w.pools[m.launch.Pool].troubled = true, true
	w.slot(m.slot).faults++
}

// disturb makes a cloud refuse all calls, run out of capacity, lose its answers, or work again.
func (w *walk) disturb(how, name string) error {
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
		p.troubled, p.undrained = p.troubled || how != "well", p.undrained || how == "down"
	}
	return nil
}

// lose takes the power from a cloud, and has the operator give it up with the data that is there.
func (w *walk) lose(name string) error {
	_ = w.disturb("down", name)
	w.followClouds()
	for _, m := range w.machines {
		if m.provider == name && !m.launch.ForImage {
			w.clouds[name].PowerOff(m.id)
			w.doom(m)
		}
	}
	answer, err := w.LoseProvider(w.ctx, &provisionrv1.LoseProviderRequest{Name: name})
	for _, slot := range append(slotName.FindAllString(answer.GetReason(), -1), answer.GetMachines()...) {
		w.slot(slot).giveUp()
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

// heal ends all faults. What is dead stays so.
func (w *walk) heal() {
	for _, name := range providers {
		_ = w.disturb("well", name)
	}
	for _, m := range w.machines {
		m.silent = false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.busy)
}
