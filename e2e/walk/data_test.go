package walk

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/server/state"
)

// disk models a data disk. To detect lost data, each machine's service keeps writing a unique number, the stamp, to its disks, and
// checks that it finds the slot's previous stamp there. A file system is identified by its label, which is the last element of its
// mount path.
type disk struct {
	slot, provider string
	number         uint32
	kept           bool
	label          string
	// stamp identifies the last write, of which no two are alike. It is 0 on an empty disk.
	stamp int
	// staleWriter is a machine whose writes to this disk are ignored, because the slot has since continued on another disk.
	staleWriter *machine
	// initializedBy is the disk's only writer, if that machine found it empty and has never been ready. It has then had no name and no
	// clients, so the disk still counts as empty.
	initializedBy *machine
	// rows is what it has of the data that its pool backs up.
	rows *row
}

// incompleteCopy is the stamp of a disk whose copy is incomplete.
const incompleteCopy = -1

func diskKey(provider, slot string, set, number uint32) string {
	return fmt.Sprintln(provider, slot, set, number)
}

func (d *disk) String() string {
	return fmt.Sprintf("{disk %d at %s, kept %t, %q, write %d}", d.number, d.provider, d.kept, d.label, d.stamp)
}

// volume tracks the latest data of one file system of a slot, such as "data" of db-1, as it passes between disks and machines.
type volume struct {
	// stamp identifies the last write, which lastWriter made to lastDisk.
	stamp      int
	lastDisk   *disk
	lastWriter *machine
	// The operator has accepted that it starts empty, or with older data.
	mayBeLost, mayBeOutdated bool
}

// slot tracks a slot's data, and which losses the operator has been told about since its pool last settled.
type slot struct {
	volumes map[string]*volume
	// mayLoseMachine is set if the operator has accepted the deletion of the slot's machine. mayWait is set if a plan warned that the
	// slot has to wait.
	mayLoseMachine, mayWait bool
	faults                  int
	// needsApproval means that `cluster resume` has said that its machine stays until its loss is approved.
	needsApproval bool
	ledger        ledger
	// snapshots are its backups, oldest first.
	snapshots []*backup
}

var labels = []string{"data", "wal"}

func (w *walk) slot(name string) *slot {
	if w.slots[name] == nil {
		w.slots[name] = &slot{volumes: map[string]*volume{}}
		for _, label := range labels {
			w.slots[name].volumes[label] = &volume{}
		}
	}
	return w.slots[name]
}

// write simulates one write by m's service to each mounted disk. It first checks that the disk contains the slot's previous write.
func (w *walk) write(m *machine) {
	m.served = true
	for _, d := range m.disks {
		v := w.slot(m.slot).volumes[d.label]
		if d.staleWriter == m && v.mayBeOutdated && w.holder(m.slot) == m && !slices.Contains(w.machines, v.lastWriter) {
			d.staleWriter = nil // Its replacement was called off.
		}
		if d.staleWriter == m || !m.hasMounted(d) {
			continue
		}
		if d.stamp != v.stamp {
			w.checkLoss(m, d, v)
			if v.lastWriter != m && v.lastDisk != nil {
				v.lastDisk.staleWriter = v.lastWriter
			}
		} else if v.lastWriter != m && v.lastDisk != nil {
			w.count("seen", "data that reached the next machine")
		}
		if onlyWriter := d.stamp == 0 || d.initializedBy == m; onlyWriter && w.neverReady(m) {
			d.initializedBy = m
		} else {
			d.initializedBy = nil
		}
		w.stamp++
		d.stamp, v.stamp, v.lastDisk, v.lastWriter = w.stamp, w.stamp, d, m
	}
}

func (w *walk) neverReady(m *machine) bool {
	stored := w.Read().Machine(m.id)
	return stored != nil && !state.Served(stored)
}

func (m *machine) hasMounted(d *disk) bool {
	for _, mounted := range m.mounts {
		if mounted == d {
			return true
		}
	}
	return false
}

// checkLoss is called when a service does not find the last write on a disk. It fails the test unless the operator accepted that loss.
func (w *walk) checkLoss(m *machine, d *disk, v *volume) {
	const found = "%s (%.6s) serves from %v, but write %d went to %v"
	switch {
	case d.stamp == incompleteCopy:
		w.fail("a service starts on half a copy", found, m.slot, m.id, d, v.stamp, v.lastDisk)
	// The last write went to a disk that still counts as empty, such as that of a replacement which never took over.
	case v.lastDisk != nil && v.lastDisk.initializedBy != nil && w.neverReady(v.lastWriter):
	case d.stamp != 0 && v.mayBeOutdated:
		w.count("seen", "named returns of outdated data")
	case d.stamp != 0 && d.initializedBy == nil:
		w.fail("outdated data returns unannounced", found, m.slot, m.id, d, v.stamp, v.lastDisk)
	case !v.lastDisk.kept: // The data was deleted with its machine: see checkDeletion.
	case !v.mayBeLost:
		w.fail("a service starts empty unannounced", found, m.slot, m.id, d, v.stamp, v.lastDisk)
	default:
		w.count("seen", "named losses of kept data")
	}
}

// repaired matches the reasons for which repair deletes a machine.
var repaired = regexp.MustCompile(`the agent (is|has been) .*silent|could not be started`)

// checkDeletion fails the test if a machine that has served is deleted without an announcement or a fault that justifies it.
func (w *walk) checkDeletion(m *machine) {
	switch status := w.Read().Machine(m.id).GetStatus(); {
	case w.pausedAfterRestore() && !m.mayBeDeleted:
		w.fail("a machine is deleted during a recovery", "%s (%.6s)", m.slot, m.id)
	case m.diedProtected && !m.abandoned && repaired.MatchString(status.GetReason()):
		w.fail("a repair deletes protected data", "%s (%.6s): %s", m.slot, m.id, status.GetReason())
	case !m.served, m.mayBeDeleted:
	case m.off && repaired.MatchString(status.GetReason()):
		w.fail("a stopped machine that can be started is lost", "%s (%.6s): %s", m.slot, m.id, status.GetReason())
	case strings.Contains(status.GetReason(), "the provider did not launch it in time"):
		w.count("seen", "launches that stayed unanswered") // It has had no name, and no clients.
	case w.slot(m.slot).mayLoseMachine, w.pools[m.launch.Pool].deletionsAnnounced:
		w.count("seen", "named losses of machines")
	default:
		w.fail("a machine is deleted unannounced", "%s (%.6s): %s", m.slot, m.id, status.GetReason())
	}
}

// acceptTotalLoss accepts the loss of all that a slot has.
func (s *slot) acceptTotalLoss() {
	s.mayLoseMachine = true
	for _, v := range s.volumes {
		v.mayBeLost = true
	}
}

// isOnlyCopy reports whether deleting d would lose data without consent: no other disk has the slot's latest write, and the operator
// has not accepted its loss.
func (w *walk) isOnlyCopy(d *disk) bool {
	v := w.slot(d.slot).volumes[d.label]
	for _, other := range w.disks {
		if other != d && other.stamp == d.stamp {
			return false
		}
	}
	return d.kept && d.stamp > 0 && v.stamp == d.stamp && !v.mayBeLost
}
