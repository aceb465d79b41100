package reconciletest

import (
	"context"
	"fmt"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Reboots configures simulated reboots.
type Reboots struct {
	// Required returns why a slot's machine needs a reboot, given how often it has already rebooted, or "" if it needs none.
	Required func(slot string, boots int) string
	// Ignored selects machines that accept a reboot but do not perform it. Nil means none.
	Ignored func(slot string) bool
	// Takes is the duration of a reboot.
	Takes time.Duration
}

// SetReboots configures reboots. By default none is required.
func (w *World) SetReboots(r Reboots) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reboots = r
}

// Boots returns how often a machine has rebooted.
func (w *World) Boots(id string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.boots[id]
}

// Ask implements reconcile.Agents. It simulates an agent's response to a request to run checks, to test the installation of packages,
// to probe ports or to reboot.
func (w *World) Ask(_ context.Context, id string, ask *agentv1.Ask) (*agentv1.Answer, error) {
	if connected, _ := w.Connected(); !connected[id] {
		return nil, errs.New(errs.Unavailable, "machine %s has no session", id)
	}
	if e := ask.GetExamine(); e != nil {
		return &agentv1.Answer{Kind: &agentv1.Answer_Examination{Examination: w.examine(id, e)}}, nil
	}
	if ask.GetCheckInstall() != nil {
		return w.checkInstall()
	}
	if p := ask.GetProbe(); p != nil {
		return w.probe(id, p), nil
	}
	slot := w.Read().Machine(id).GetSpec().GetSlot()
	if ask.GetReboot().GetBootId() != w.bootID(id) {
		return nil, errs.New(errs.Conflict, "%s has booted since", slot)
	}
	w.mu.Lock()
	ignored := w.reboots.Ignored != nil && w.reboots.Ignored(slot)
	w.mu.Unlock()
	if !ignored {
		w.Bounce(id)
	}
	return &agentv1.Answer{}, nil
}

// Bounce reboots a machine.
func (w *World) Bounce(id string) {
	w.mu.Lock()
	w.boots[id]++
	w.rebootEnds[id] = time.Now().Add(w.reboots.Takes)
	w.mu.Unlock()
	w.Connect(id, false)
}

// isRebooting reports whether a machine is rebooting.
func (w *World) isRebooting(id string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Now().Before(w.rebootEnds[id])
}

// bootID returns the boot id, which changes when a reboot completes.
func (w *World) bootID(id string) string {
	boots := w.Boots(id)
	if w.isRebooting(id) {
		boots--
	}
	return fmt.Sprintf("boot-%d", boots)
}

func (w *World) rebootRequired(id, slot string) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.reboots.Required == nil {
		return ""
	}
	return w.reboots.Required(slot, w.boots[id])
}
