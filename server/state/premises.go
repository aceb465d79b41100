package state

import (
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// PremiseOf returns what a command relies on of an object, given the object before and after it. Either may be nil. The state machine
// compares the result, so changing it needs a feature level.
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

// StalePlan refuses a request that may no longer do what was approved.
func StalePlan(why string) *errs.Error {
	return errs.New(errs.Stale, "the plan has changed since it was shown: %s; nothing was changed", why).
		WithHint("plan again, and review what would happen now")
}
