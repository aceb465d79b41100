package rules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Lock checks that a pool may use the package lock (a pinned set of package versions) with the given ID. The lock must be stored and
// must have been resolved from the same inputs as the pool's spec has. An empty ID is accepted.
func Lock(s *state.Snapshot, pool *provisionrv1.Pool, id string) *errs.Error {
	name, lock := text.Head(pool.GetMetadata().GetName(), MaxName), s.Lock(id)
	switch {
	case id == "", state.LockFits(lock, pool.GetSpec()):
		return nil
	case lock == nil:
		return errs.New(errs.Invalid, "pool %s names package lock %s, which this cluster does not have", name, text.Head(id, MaxName)).
			WithHint("bring it from another cluster with `provisionr lock export` and `provisionr lock import`, or set packageLock: auto")
	}
	inputs := state.LockInputs(pool.GetSpec())
	differences := slices.Concat(onlyIn("pool", inputs, lock.GetInputs()), onlyIn("lock", lock.GetInputs(), inputs))
	return errs.New(errs.Invalid, "package lock %s does not fit pool %s: %s", id, name, text.Head(strings.Join(differences, "; "), MaxMessage)).
		WithHint("name a lock that was resolved for the same packages, or set packageLock: auto")
}

// onlyIn returns a message for each line of own that is missing from other.
func onlyIn(owner string, own, other []string) (differences []string) {
	for _, line := range own {
		if !slices.Contains(other, line) {
			differences = append(differences, fmt.Sprintf("only the %s has %q", owner, line))
		}
	}
	return differences
}
