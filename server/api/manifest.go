package api

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/auth"
	"github.com/provisionr/provisionr/server/bake/recipe"
	"github.com/provisionr/provisionr/server/inquiry"
	"github.com/provisionr/provisionr/server/plan"
	"github.com/provisionr/provisionr/server/state"
)

type manifestService struct {
	provisionrv1.UnimplementedManifestServiceServer
	*base
}

func (s *manifestService) Plan(ctx context.Context, req *provisionrv1.PlanRequest) (*provisionrv1.PlanResponse, error) {
	return s.plan(ctx, req, nil)
}

// plan describes a request. undo is set if it rolls a pool back.
func (s *manifestService) plan(ctx context.Context, req *provisionrv1.PlanRequest, undo *provisionrv1.Undo) (*provisionrv1.PlanResponse, error) {
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	if (len(req.Objects) == 0) == (len(req.Deletions) == 0) {
		return nil, errs.New(errs.Invalid, "cannot plan: give either objects or deletions")
	}
	if len(req.Deletions) > 0 {
		return s.planDeletions(ctx, snapshot, req.Deletions)
	}
	// A plan can describe providers, networks and other pools, which not every caller may see.
	if !auth.Sees(ctx, "") {
		if err := withinGrants(ctx, snapshot, req.Objects); err != nil {
			return nil, err
		}
	}
	objects, err := admit(ctx, snapshot, req.Objects)
	if err != nil {
		return nil, err
	}
	cmd := applyObjects(snapshot, req.Objects)
	cmd.GetApplyObjects().Undo = undo
	after, err := s.Future(auth.CallerOf(ctx), cmd)
	if err != nil {
		return nil, err
	}
	changes, err := request(ctx, snapshot, after).Applying(ctx, objects)
	if err != nil {
		return nil, err
	}
	// The changes carry the errors.
	_ = s.ask(ctx, snapshot, after, objects, changes)
	s.interrupts(ctx, snapshot, after, changes)
	for _, c := range changes {
		if c.GetKind() == "Pool" {
			c.Outlook = append(c.Outlook, recipe.Changes(snapshot, after, c.GetName())...)
		}
	}
	return &provisionrv1.PlanResponse{Changes: changes, Version: snapshot.Version()}, nil
}

func (s *manifestService) Apply(ctx context.Context, req *provisionrv1.ApplyRequest) (*provisionrv1.ApplyResponse, error) {
	if req.Wait.AsDuration() != 0 {
		return s.applyAndWait(ctx, req)
	}
	return s.apply(ctx, req, nil)
}

// apply commits a request. undo is set if it rolls a pool back.
func (s *manifestService) apply(ctx context.Context, req *provisionrv1.ApplyRequest, undo *provisionrv1.Undo) (*provisionrv1.ApplyResponse, error) {
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	if err := withinGrants(ctx, snapshot, req.Objects); err != nil {
		return nil, err
	}
	if err := mayApply(auth.CallerOf(ctx), req.Objects); err != nil {
		return nil, err
	}
	objects, err := admit(ctx, snapshot, req.Objects)
	if err != nil {
		return nil, err
	}
	cmd := applyObjects(snapshot, req.Objects)
	if snapshot.FeatureLevel() >= state.LevelFailures {
		cmd.GetApplyObjects().Undo = undo
	}
	if snapshot.FeatureLevel() >= state.LevelOrigins {
		cmd.GetApplyObjects().Origins = req.Origins
	}
	after, refused := s.Future(auth.CallerOf(ctx), cmd)
	if refused != nil {
		// Propose it anyway, so that a repeated request gets its original result.
		after = snapshot
	}
	changes, err := request(ctx, snapshot, after).Applying(ctx, objects)
	if err != nil {
		return nil, err
	}
	if refused == nil {
		if err := s.ask(ctx, snapshot, after, objects, changes); err != nil {
			return nil, err
		}
	}
	// Propose even if nothing changes: a precondition may fail, and the request id must be remembered.
	version, err := s.write(ctx, req.RequestId, cmd)
	if err != nil {
		return nil, err
	}
	for i, o := range objects {
		if o.GetPool() != nil {
			changes[i].Generation = generationOf(s.State.Read(), after.Pool(spec.Name(o)))
		}
	}
	return &provisionrv1.ApplyResponse{Changes: changes, Version: version}, nil
}

// request is what a plan needs to know of a call.
func request(ctx context.Context, before, after *state.Snapshot) plan.Request {
	return plan.Request{Before: before, After: after, Now: time.Now(), Sees: func(pool string) bool { return auth.Sees(ctx, pool) }}
}

// ask has the providers check the changes, and judges the ways between places. See [inquiry.Desk.Check] and [plan.Request.Cross].
func (s *manifestService) ask(ctx context.Context, snapshot, after *state.Snapshot, objects []*provisionrv1.Object, changes []*provisionrv1.Change) error {
	try := func(other []*provisionrv1.Object) error {
		_, err := s.Future(auth.CallerOf(ctx), applyObjects(snapshot, other))
		return err
	}
	r := request(ctx, snapshot, after)
	rejected := s.desk.Check(ctx, inquiry.Manifest{Request: r, Objects: objects, Changes: changes, Try: try})
	return cmp.Or(rejected, r.Cross(changes))
}

// applyObjects is the command that applies what a manifest holds.
func applyObjects(snapshot *state.Snapshot, objects []*provisionrv1.Object) *raftlogv1.Command {
	objects = spec.FitContainers(objects, snapshot.Provider)
	cmd := &raftlogv1.ApplyObjects{Objects: withoutOutputFields(objects)}
	for range objects {
		cmd.Uids = append(cmd.Uids, newID())
	}
	return &raftlogv1.Command{Kind: &raftlogv1.Command_ApplyObjects{ApplyObjects: cmd}}
}

// mayApply refuses objects that need a higher role than the method: an operator who could write users would be an admin.
func mayApply(caller *provisionrv1.Caller, objects []*provisionrv1.Object) error {
	if caller.GetRole() >= provisionrv1.Role_ROLE_ADMIN {
		return nil
	}
	for _, o := range objects {
		if o.GetPool() == nil && o.GetVpnPeer() == nil && (o.GetWorkflow() == nil || o.GetWorkflow().GetSpec().GetRole() > caller.GetRole()) {
			return errs.New(errs.Denied, "cannot apply %s %q: it needs the role admin", spec.KindOf(o), spec.Name(o)).
				WithHint("operators can apply pools, vpn peers and operator-level workflows; ask an admin to apply the rest")
		}
	}
	return nil
}

// withoutOutputFields returns the objects without their output-only fields. The version stays, as a precondition.
func withoutOutputFields(objects []*provisionrv1.Object) []*provisionrv1.Object {
	out := make([]*provisionrv1.Object, len(objects))
	for i, o := range objects {
		o = proto.CloneOf(o)
		if m := spec.Metadata(o); m != nil {
			m.Uid, m.Generation, m.Created, m.Deleted = "", 0, nil, nil
		}
		if p := o.GetPool(); p != nil {
			p.Status, p.Rollout, p.Initializations, p.Fleet, p.Images, p.Origin = nil, nil, nil, nil, nil, nil
		}
		if p := o.GetProvider(); p != nil {
			p.Status, p.Outage = nil, nil
		}
		if n := o.GetNetwork(); n != nil {
			n.Written, n.HostRoutes = nil, false
		}
		if v := o.GetVpn(); v != nil {
			v.Held = nil
		}
		if p := o.GetVpnPeer(); p != nil {
			p.Address = ""
		}
		if w := o.GetWorkflow(); w != nil {
			w.Status = nil
		}
		out[i] = o
	}
	return out
}

// prepare fills in defaults in place, and runs the validation that needs no state.
func prepare(ctx context.Context, objects []*provisionrv1.Object) error {
	for _, o := range objects {
		spec.Default(o)
	}
	return spec.ValidateAll(objects, spec.Options{Done: ctx.Done()})
}

// admit completes objects from the snapshot and runs the validation that the FSM does not. The result has the pools' effective sizes.
func admit(ctx context.Context, snapshot *state.Snapshot, objects []*provisionrv1.Object) ([]*provisionrv1.Object, error) {
	if err := own(snapshot, objects); err != nil {
		return nil, err
	}
	objects, err := plan.Complete(ctx, snapshot, objects)
	if err != nil {
		return nil, err
	}
	for _, o := range objects {
		before := snapshot.Object(spec.KindOf(o), spec.Name(o))
		if at := spec.Metadata(before).GetDeleted(); at != nil {
			return nil, errs.New(errs.Conflict, "cannot change %s %q: it is being deleted", spec.KindOf(o), spec.Name(o)).
				WithHint("wait until it is gone, or choose another name")
		}
		if p := o.GetProvider(); p != nil {
			if err := bound(snapshot, before.GetProvider(), p); err != nil {
				return nil, err
			}
		}
	}
	return objects, nil
}
