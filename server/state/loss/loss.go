package loss

import (
	"fmt"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// Loss describes the deletion of one machine, one kept disk (a persistent disk that outlives its machines) or one cloud instance. It is
// used to tell users which data would be destroyed, and to check that the deletion is permitted: see [Loss.Permission].
type Loss struct {
	// Pool is empty for an instance that belongs to no pool. Name is the slot's name, or the ID of such an instance.
	Pool, Name string
	// Disk is set for a kept disk.
	Disk string
	// Machine is set for a machine of a pool, and Decision says what becomes of its slot and its disks.
	Machine  *provisionrv1.Machine
	Decision replace.Decision
	// Surplus means that the pool no longer has the machine's slot.
	Surplus bool
}

// Of returns the loss of a machine, given its pool's newest generation and the decision on its slot.
func Of(pool *provisionrv1.Pool, m *provisionrv1.Machine, decision replace.Decision) Loss {
	surplus := !state.Stays(pool, m.GetSpec().GetIndex()) || pool.GetMetadata().GetDeleted() != nil
	return Loss{Pool: m.GetSpec().GetPool(), Name: m.GetSpec().GetSlot(), Machine: m, Decision: decision, Surplus: surplus}
}

// Recorded returns the loss of a machine according to the stored pool and the machine's current target generation.
func Recorded(s *state.Snapshot, m *provisionrv1.Machine, now time.Time) Loss {
	return Of(s.Pool(m.GetSpec().GetPool()), m, replace.Of(s, m, now))
}

// OfDisk returns the loss of a slot's kept disk.
func OfDisk(pool, slot, disk string) Loss { return Loss{Pool: pool, Name: slot, Disk: disk} }

// Kinds returns the kinds of loss that a user must have approved before a change of the pool may delete the machine. It is empty if the
// machine matches its pool.
func (l Loss) Kinds() []Kind {
	switch {
	case l.Surplus:
		return []Kind{Remove}
	case l.Decision.Differs == "":
		return nil
	case l.Decision.Block == nil && len(l.Decision.With(replace.LeftBehind)) > 0:
		return []Kind{Replace, LeaveDisk}
	}
	return []Kind{Replace}
}

// String describes the loss of a machine for a user.
func (l Loss) String() string {
	if l.Surplus || l.Decision.Differs == "" {
		return fmt.Sprintf("machine %s is deleted, and %s", l.Name, l.Decision.Lost())
	}
	return fmt.Sprintf("machine %s is replaced because %s, and %s", l.Name, l.Decision.Differs, l.Decision.Lost())
}
