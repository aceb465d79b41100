package plan

import (
	"cmp"
	"context"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Request is all that a plan depends on.
type Request struct {
	// Exactly one of Apply, Scale and Delete is set.
	Apply  []*provisionrv1.Object
	Scale  *raftlogv1.ScalePool
	Delete *provisionrv1.Deletion
	// Undo and Origins, if set, are recorded with Apply.
	Undo    *provisionrv1.Undo
	Origins map[string]*provisionrv1.Origin
	// PackageLocks gives pools in Apply that have packageLock: auto another lock. It holds IDs by pool name.
	PackageLocks map[string]string

	Before *state.Snapshot
	Now    time.Time
	NewID  func() string
	// Sees reports whether the caller may know of a pool.
	Sees func(pool string) bool
	// Future returns what the state machine makes of Before with a command, or its refusal.
	Future func(*raftlogv1.Command) (*state.Snapshot, error)
	// Ask adds what only providers know to the changes, and returns their objection. If it is nil, nobody is asked.
	Ask func(context.Context, *Plan) error
	// KeptDisks is required for the deletion of a disk. Without it, other plans go by the recorded sizes of disks.
	KeptDisks DiskLister
}

// DiskLister returns the kept disks that a provider lists.
type DiskLister func(provider string) ([]*provisionrv1.KeptDisk, error)

// Plan is a request with its command and effects.
type Plan struct {
	Request
	Command *raftlogv1.Command
	// After is the state with the command, or Before if that is refused.
	After *state.Snapshot
	// Objects are those that are applied or scaled, as completed from the state. Changes has one entry for each, or for the deletion.
	Objects []*provisionrv1.Object
	Changes []*provisionrv1.Change
	// Losses are those that do not follow from the changed fields alone. Changes has all losses, in words.
	Losses []Loss
	// Refused is the state machine's refusal. Rejected is that of a provider, or for want of a route, which Changes also tells.
	Refused, Rejected error
	// CannotBake says, by pool and then by provider, why the provider would refuse to bake the pool's image.
	CannotBake map[string]map[string]string

	// reported are the losses that providers told of.
	reported []string
	// wiped holds, by pool, the slots whose machines are deleted with their data.
	wiped map[string][]string
}

// Make plans a request. It fails if the request is invalid or ctx ends.
func Make(ctx context.Context, request Request) (*Plan, error) {
	r := &Plan{Request: request, wiped: map[string][]string{}}
	var err error
	switch {
	case r.Delete != nil:
		err = r.delete(ctx)
	case r.Scale != nil:
		err = r.scale(ctx)
	default:
		err = r.apply(ctx)
	}
	if err != nil {
		return nil, err
	}
	for _, c := range r.Changes {
		r.describeBackups(c)
		r.describeInterruptions(c)
	}
	if onlySwitchProtection(r.Before, r.Apply) {
		r.Command.Consents = nil // `provisionr protect` shows no plan, so it approves nothing new.
	} else if r.Refused == nil && r.Ask != nil {
		r.ask(ctx)
	}
	return r, nil
}

func (r *Plan) apply(ctx context.Context) (err error) {
	if r.Objects, err = admit(ctx, r.Before, r.Apply); err != nil {
		return err
	}
	r.foresee(r.applyCommand(r.Apply))
	return r.applying(ctx)
}

func (r *Plan) scale(ctx context.Context) error {
	r.foresee(&raftlogv1.Command{Kind: &raftlogv1.Command_ScalePool{ScalePool: r.Scale}})
	if r.Refused != nil {
		return nil
	}
	r.Objects = []*provisionrv1.Object{r.After.Object("Pool", r.Scale.GetName())}
	return r.applying(ctx)
}

func (r *Plan) foresee(cmd *raftlogv1.Command) {
	r.Command = cmd
	if r.After, r.Refused = r.Future(cmd); r.Refused != nil {
		r.After = r.Before
	}
}

func (r *Plan) ask(ctx context.Context) {
	known := make([]int, len(r.Changes))
	for i, c := range r.Changes {
		known[i] = len(c.Losses)
	}
	r.Rejected = r.Ask(ctx, r)
	for i, c := range r.Changes {
		r.reported = append(r.reported, c.Losses[known[i]:]...)
	}
	if r.Delete == nil {
		r.Rejected = cmp.Or(r.Rejected, r.describeRoutes(r.Changes))
	}
}

// Try returns the state after applying other objects instead, or the state machine's refusal.
func (r Request) Try(objects []*provisionrv1.Object) (*state.Snapshot, error) {
	return r.Future(r.applyCommand(objects))
}

func (r Request) applyCommand(objects []*provisionrv1.Object) *raftlogv1.Command {
	cmd := &raftlogv1.ApplyObjects{Objects: withoutOutputFields(spec.FitContainers(objects, r.Before.Provider)), PackageLocks: r.PackageLocks}
	for range objects {
		cmd.Uids = append(cmd.Uids, r.NewID())
	}
	if r.Before.FeatureLevel() >= state.LevelFailures {
		cmd.Undo = r.Undo
	}
	if r.Before.FeatureLevel() >= state.LevelOrigins {
		cmd.Origins = r.Origins
	}
	return &raftlogv1.Command{Kind: &raftlogv1.Command_ApplyObjects{ApplyObjects: cmd}}
}
