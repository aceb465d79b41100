package state

import (
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// PremiseOf returns a premise: the facts about an object that must still be true when a previewed change (a plan) is committed. This
// keeps a user from approving one change and getting another, because someone has edited the object in between.
//
// The facts are the object's metadata, without its version, and for a pool the numbers of the machines to be removed. before and after
// are the object before and after the planned command, and either may be nil.
//
// The Raft state machine (package fsm) recomputes the premise and refuses the command if it differs. All servers must get the same
// result, so a change to this function must be gated by a feature level.
func PremiseOf(kind, name string, before, after *provisionrv1.Object) *raftlogv1.Premise {
	p := &raftlogv1.Premise{Kind: kind, Name: name}
	if m := spec.Metadata(before); m != nil {
		p.Metadata = ShallowCopy(m)
		p.Metadata.Version = nil
	}
	if pool := after.GetPool(); pool != nil {
		for number := range FinalNumbers(before.GetPool()) {
			if !Stays(pool, number) {
				p.Leaving = append(p.Leaving, number)
			}
		}
	}
	return p
}

// StalePlan returns the error for a request whose effects may differ from the approved plan.
func StalePlan(why string) *errs.Error {
	return errs.New(errs.Stale, "the plan has changed since it was shown: %s; nothing was changed", why).
		WithHint("plan again, and review what would happen now")
}
