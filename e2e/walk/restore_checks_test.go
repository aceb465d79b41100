package walk

import (
	"strconv"
	"strings"
	"time"
)

// pausedAfterRestore reports whether the cluster must not act because it was restored from a snapshot, which may be out of date. It is
// false for the first tick after the restore, while earlier calls to the clouds can still arrive. The checks in this file verify that a
// restore never changes machines without the operator's consent.
func (w *walk) pausedAfterRestore() bool {
	return w.Read().Recovering() && time.Since(w.restoredAt) > tick
}

// checkLaunch fails the test if a new instance is launched while the cluster is paused after a restore, or beside a serving machine of
// the same slot whose record the restore has lost.
func (w *walk) checkLaunch(m *machine) {
	if w.pausedAfterRestore() {
		w.fail("a machine is launched during a recovery", "%s (%.6s)", m.slot, m.id)
	}
	for _, other := range w.machines {
		forgotten := w.Read().Machine(other.id) == nil && w.Read().Machine(m.id) != nil
		// A machine that had been replaced before the restore is listed for the operator, and does not hold up its successor's replacement.
		replaced := strings.HasPrefix(w.Read().UnknownInstance(other.id).GetObstacle(), "the newer machine")
		if forgotten && !(replaced && w.Read().Slot(m.slot).GetHeir() == m.id) && other.slot == m.slot && other.serves() && !other.mayBeDeleted {
			w.fail("a machine is doubled", "%s is %.6s and %.6s", m.slot, other.id, m.id)
		}
	}
}

// noteRestoredRollout is called when m has received a desired state. If m already runs what the restored rollout has yet to change, it is
// not ahead of the snapshot, and that rollout may go on.
func (w *walk) noteRestoredRollout(m *machine) {
	if m.ahead && m.wantedConfig() == m.configAtRestore {
		m.ahead = m.desired.PoolGeneration >= w.saved.state.Pool(m.launch.Pool).GetMetadata().GetGeneration()
	}
}

// checkReconfiguration is called when m's service restarts or stops. It fails the test if a restore has reverted m to an older
// configuration without the operator's consent.
func (w *walk) checkReconfiguration(m *machine, before string) {
	if !m.ahead || m.config == "" {
		return
	}
	m.ahead = false
	if m.desired.PoolGeneration <= w.saved.state.Pool(m.launch.Pool).GetMetadata().GetGeneration() && m.config != m.configAtRestore {
		w.fail("a machine is taken back unasked", "%s (%.6s) went from %q to %q", m.slot, m.id, before, m.config)
	}
}

// checkRestoredRuns fails the test if a workflow run that began before the restore has run a command since. The operator never resumes
// such runs.
func (w *walk) checkRestoredRuns() {
	w.mu.Lock()
	acted := ""
	// Each run has an increasing number, its mark. w.marks lists the slots on which each run has executed its command.
	for mark, slots := range w.marks {
		if must(strconv.Atoi(mark)) <= w.stampAtRestore && len(slots) > len(w.marksAtRestore[mark]) {
			acted = slots[len(slots)-1]
		}
	}
	w.mu.Unlock()
	if acted != "" {
		w.fail("a restored run acts", "on %s", acted)
	}
}
