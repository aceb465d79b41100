package planner

import "github.com/provisionr/provisionr/server/state"

// comparedList is the result of comparing a provider's list of instances with the machine records. It lets the next comparison skip
// unchanged machines.
type comparedList struct {
	mark state.Mark // the version of the state that was compared
	// recheck is the set of IDs to compare again: machines that were not running or had several instances, and instances without a record.
	recheck map[string]bool
}

// ObserveListing compares l, a provider's new list of instances, with the previous list and with the machine records. It marks the
// machines that differ as touched, so that the next incremental plan examines them, and tracks orphans, which are instances without a
// record. For speed, it skips running machines whose instance and record are unchanged.
func (t *Tracker) ObserveListing(s *state.Snapshot, providerName string, before, l Listing) {
	if before.Complete != l.Complete || before.Capabilities != l.Capabilities {
		t.snapshot = nil // Invalidates all cached plans.
		delete(t.lists, providerName)
	}
	if !l.Complete {
		return
	}
	recheck, orphans := map[string]bool{}, len(t.Unexplained) > 0
	for id := range t.lists[providerName].toCompare(s, before, l) {
		m := s.Machine(id)
		// The ID has no live record at this provider, so a listed instance may be an orphan.
		if m.GetSpec().GetProvider() != providerName || m.GetStatus().GetPhase() == gone {
			if _, listed := l.Instances[id]; listed {
				recheck[id], orphans = true, true
			}
			continue
		}
		// A starting machine is declared failed only on a recent list, so plan it again even if this list shows nothing new.
		down := !l.running(id) && m.GetStatus().GetPhase() >= booting && m.GetStatus().GetPhase() <= converging
		if t.Machine(id).trackDown(m, l) || down || !l.sameAs(before, id) {
			t.touched[id] = true
		}
		if !l.running(id) || len(l.Duplicates[id]) > 0 {
			recheck[id] = true
		}
	}
	t.lists[providerName] = comparedList{s.Mark(), recheck}
	if orphans {
		t.trackOrphans(s, providerName, l)
	}
}

// toCompare returns c.recheck plus the IDs whose record or instance may have changed. It modifies c's map, so c must not be used again.
func (c comparedList) toCompare(s *state.Snapshot, before, l Listing) map[string]bool {
	ids := c.recheck
	writes, known := s.Diff(c.mark)
	// The writes since the last comparison are unknown, or this is the first comparison: compare everything.
	if !known || ids == nil {
		ids, before = map[string]bool{}, Listing{}
		for m := range s.Machines() {
			ids[m.GetMetadata().GetName()] = true
		}
	}
	for _, w := range writes {
		// A Progress write changes only the agent's status or the proven generation, which do not affect the comparison.
		if w.Table == state.TableMachines && !w.Progress {
			ids[w.Name()] = true
		}
	}
	unchanged := 0
	for id, instance := range l.Instances {
		if was, listed := before.Instances[id]; listed && was == instance && len(l.Duplicates[id]) == 0 {
			unchanged++
		} else {
			ids[id] = true
		}
	}
	// No instance has disappeared from the list.
	if unchanged == len(before.Instances) {
		return ids
	}
	for id := range before.Instances {
		if _, listed := l.Instances[id]; !listed {
			ids[id] = true
		}
	}
	return ids
}
