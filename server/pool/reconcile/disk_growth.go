package reconcile

import (
	"context"
	"errors"
	"slices"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state/replace"
)

// growTimeout limits one attempt to enlarge a disk. The next attempt resumes waiting for the same operation.
const growTimeout = 2 * time.Minute

// grow enlarges a kept disk (one that outlives its machine) and commits the new size. It does not commit its intent first, because the
// pool's spec already has the wanted size and a new leader can repeat the call.
func (c executor) grow(ctx context.Context, a planner.Action) error {
	call, cancel := context.WithTimeout(ctx, growTimeout)
	defer cancel()
	p, err := c.providerAsLeader(call, a.Provider)
	if err != nil {
		return err
	}
	s := c.Store.Read()
	m := s.Machine(a.Machine)
	// The plan is outdated if the current state does not call for this enlargement.
	if m == nil || !slices.Contains(replace.Of(s, m, time.Now()).Growths, a.Growth) {
		return errMachineChanged
	}
	disks, err := provider.KeptDisks(call, p, m.GetSpec().GetSlot())
	if err != nil {
		return err
	}
	n := slices.IndexFunc(disks, func(d *provisionrv1.KeptDisk) bool {
		return d.GetMachine() == a.Machine && d.GetNumber() == a.Growth.Disk
	})
	keeper, ok := p.(provider.DiskKeeper)
	if n < 0 || !ok {
		return provider.Errorf(provider.Unknown, "the provider shows no such disk on machine %s: see `provisionr audit cloud`", a.Machine)
	}
	c.Hook("grow.before")
	err = keeper.GrowKeptDisk(call, disks[n].GetId(), a.Growth.Gib)
	c.Hook("grow.called")
	if err != nil {
		return err
	}
	return c.propose(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_RecordGrowth{RecordGrowth: &raftlogv1.RecordGrowth{
		Id: a.Machine, Disk: a.Growth.Disk, SizeGib: a.Growth.Gib,
	}}})
}

// recordGrowth stores the outcome of an attempt to enlarge a disk, so that the planner can show a failure in the machine's status. A
// definite error is stored at once. A transient error is stored only after repeated failures, and does not overwrite an earlier error.
func (t *term) recordGrowth(a planner.Action, err error) {
	known := t.Machine(a.Machine)
	switch {
	case err == nil:
		known.NotGrown = planner.GrowthError{}
	case errors.Is(err, context.Canceled):
	case isDefiniteError(err), known.NotGrown.Growth != a.Growth && t.retries[retryKey(a)].failures >= showAfterFailures:
		known.NotGrown = planner.GrowthError{Growth: a.Growth, Why: err.Error()}
	}
}
