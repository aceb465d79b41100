package planner

import "github.com/provisionr/provisionr/server/state"

// comparedList is what remains of comparing a provider's list with the records.
type comparedList struct {
	mark state.Mark
	// open holds the IDs of the machines that did not run, or had several instances, and of the instances that had no record.
	open map[string]bool
}

// ObserveListing takes the list of a provider that follows another. It reads no record of a machine that runs as it did before.
func (t *Tracker) ObserveListing(s *state.Snapshot, providerName string, before, l Listing) {
	if before.Known != l.Known || before.Capabilities != l.Capabilities {
		t.snapshot = nil
		delete(t.lists, providerName)
	}
	if !l.Known {
		return
	}
	open, orphans := map[string]bool{}, len(t.Unexplained) > 0
	for id := range t.lists[providerName].toCompare(s, before, l) {
		m := s.Machine(id)
		if m.GetSpec().GetProvider() != providerName || m.GetStatus().GetPhase() == gone {
			if _, listed := l.Instances[id]; listed {
				open[id], orphans = true, true
			}
			continue
		}
		// A machine that starts may wait for just this list to confirm that it is down.
		down := !l.running(id) && m.GetStatus().GetPhase() >= booting && m.GetStatus().GetPhase() <= converging
		if t.Machine(id).trackDown(m, l) || down || !l.sameAs(before, id) {
			t.touched[id] = true
		}
		if !l.running(id) || len(l.Duplicates[id]) > 0 {
			open[id] = true
		}
	}
	t.lists[providerName] = comparedList{s.Mark(), open}
	if orphans {
		t.trackOrphans(s, providerName, l)
	}
}

// toCompare returns the IDs that were left open, and those whose record or instance may have changed since. It uses c up.
func (c comparedList) toCompare(s *state.Snapshot, before, l Listing) map[string]bool {
	ids := c.open
	writes, known := s.Diff(c.mark)
	if !known || ids == nil {
		ids, before = map[string]bool{}, Listing{}
		for m := range s.Machines() {
			ids[m.GetMetadata().GetName()] = true
		}
	}
	for _, w := range writes {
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
