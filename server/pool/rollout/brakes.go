package rollout

import (
	"slices"
	"time"

	"github.com/provisionr/provisionr/server/state/brake"
)

// brakesOnTurn returns the brakes that keep a working machine from the turn that it wants, and when the next maintenance window opens.
func (w *planner) brakesOnTurn(s Slot) (brakes brake.Set, opens time.Time) {
	open, opens := Within(w.Policy.GetWindows(), w.now)
	action := brake.Interrupt
	switch {
	case s.moves():
		action = brake.FinishCopy
	case s.Want.PassesHalt:
		action = brake.StepInTurn
	case s.RejectedLate && s.Want.Kind == InPlace:
		action = brake.TakeBack
	}
	brakes = (w.Brakes(s.Name) | brake.Window.If(!open)).Against(action)
	if w.cannotWait(s) {
		brakes = brakes.Against(brake.Renew)
	}
	return brakes, opens
}

// cannotWait reports whether a machine has a certificate that would expire before the next maintenance window.
func (w *planner) cannotWait(s Slot) bool {
	by := s.Holder.GetStatus().GetAgent().GetInterruptsBy()
	if by == nil {
		return false
	}
	open, opens := Within(w.Policy.GetWindows(), w.now)
	return !open && by.AsTime().Before(opens)
}

// urgentOrAll returns the machines that cannot wait for the next window, or all if there are none. The others would stand in their way.
func (w *planner) urgentOrAll(slots []Slot) []Slot {
	if !slices.ContainsFunc(slots, w.cannotWait) {
		return slots
	}
	return slices.DeleteFunc(slots, func(s Slot) bool { return !w.cannotWait(s) })
}

// halted reports whether a halt keeps a working machine from the turn that it wants.
func (w *planner) halted(s Slot) bool {
	if w.Halted == "" {
		return false // Spares each slot the search for a window.
	}
	brakes, _ := w.brakesOnTurn(s)
	return brakes.Has(brake.Halts)
}

// moves reports whether a working machine wants a turn to be replaced at another provider or network.
func (s Slot) moves() bool {
	return s.Works() && s.Move != nil && s.Want.Kind != InPlace && s.Want.Kind != Reboot
}

// heldAgainst reports whether a hold on the slot's machine stops an action. It does not tell a run's hold from that of a last backup.
func (s Slot) heldAgainst(a brake.Action) bool {
	if s.HeldByHand() {
		return brake.Hold.Stop(a)
	}
	return (brake.RunHold | brake.BackupHold).If(s.Hold != nil).Stop(a)
}
