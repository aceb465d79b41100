package walk

import (
	"slices"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

func (w *walk) protect(name string) error { return w.apply(name, "safety.protect: true") }

func (w *walk) unprotect(name string) error { return w.apply(name, "safety.protect: false") }

// recordProtection updates the test's model of safety.protect after plan c was executed. That setting forbids deleting or shrinking a
// pool. The model considers the pool protected until a plan explicitly lists the removal of the protection as a loss. One plan must not
// both remove the protection and shrink the pool.
func (w *walk) recordProtection(p *pool, c *provisionrv1.Change) {
	stored := w.Read().Pool(p.name).GetSpec()
	lifts := slices.ContainsFunc(c.Losses, func(line string) bool { return strings.HasPrefix(line, "safety.protect is lifted") })
	switch {
	case lifts && stored.GetSize() < p.protectedSize && slices.ContainsFunc(c.Fields, isSize) && !w.onlyDropsEmptySlots(w.Read().Pool(p.name)):
		w.fail("one change lifts a protection and shrinks", "%s: %q", p.name, c.Losses)
	case lifts:
		p.protected = false
	case !p.protected && stored.GetSafety().GetProtect():
		p.protected, p.protectedSize = true, stored.GetSize()
	}
}

func isSize(f *provisionrv1.FieldChange) bool { return f.Path == "spec.size" }

// checkProtection fails if a pool that the operator knows as protected has lost the protection, is being deleted or has shrunk.
func (w *walk) checkProtection() {
	for _, name := range pools {
		p, stored := w.pools[name], w.Read().Pool(name)
		switch size := stored.GetSpec().GetSize(); {
		case !p.protected:
		case stored == nil || stored.Metadata.Deleted != nil:
			w.fail("a protected pool is deleted", "%s", name)
		case !stored.Spec.GetSafety().GetProtect():
			w.fail("a protection is lifted unannounced", "%s", name)
		case size < p.protectedSize && !w.onlyDropsEmptySlots(stored):
			w.fail("a protected pool shrinks", "%s: from %d to %d", name, p.protectedSize, size)
		default:
			p.protectedSize = size
		}
	}
}

// onlyDropsEmptySlots reports whether a restored pool still has a slot for each of its machines. Protection then lets the operator repeat
// a shrink that the restore has lost.
func (w *walk) onlyDropsEmptySlots(stored *provisionrv1.Pool) bool {
	return w.Read().Recovering() && !slices.ContainsFunc(w.machinesOf(stored.Metadata.Name), func(m *machine) bool {
		_, index := state.SplitSlot(m.slot)
		// An instance that had not joined before the restore never returns to its pool, so a shrink does not affect it.
		belongs := m.receipt != nil || w.Read().Machine(m.id) != nil
		return belongs && !m.mayBeDeleted && !state.Stays(stored, index)
	})
}
