package api

import (
	"context"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/api/call"
	"github.com/provisionr/provisionr/server/plan"
	"github.com/provisionr/provisionr/server/state"
)

// request completes a request for a plan with the state and the caller.
func (b *base) request(ctx context.Context, before *state.Snapshot, r plan.Request) plan.Request {
	r.Before, r.Now, r.NewID = before, time.Now(), newID
	r.Sees = func(pool string) bool { return auth.Sees(ctx, pool) }
	r.Future = func(cmd *raftlogv1.Command) (*state.Snapshot, error) {
		return b.Future(before, auth.CallerOf(ctx), cmd)
	}
	return r
}

// feasible plans a request, and fails if the state machine would refuse it.
func (b *base) feasible(ctx context.Context, before *state.Snapshot, r plan.Request) (*plan.Plan, error) {
	p, err := plan.Make(ctx, b.request(ctx, before, r))
	if err != nil {
		return nil, err
	}
	return p, p.Refused
}

// approval is a request that may name an approved plan.
type approval interface {
	GetRequestId() string
	GetFingerprint() string
}

// writeAsApproved commits a request if it has the approved effects. asked is its plan with the providers' answers, or nil. Those take
// seconds, so the command comes from a later plan without them.
func (b *base) writeAsApproved(ctx context.Context, req approval, r plan.Request, asked *plan.Plan) (*provisionrv1.Version, error) {
	snapshot, err := b.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	// A request that was carried out has made its own plan stale.
	if version, err := call.FirstResult(ctx, snapshot, req.GetRequestId()); version != nil || err != nil {
		return version, err
	}
	if asked != nil {
		if err := asked.Bind(req.GetFingerprint()); err != nil {
			return nil, err
		}
	}
	r.Ask = nil
	p, err := b.feasible(ctx, snapshot, r)
	if err != nil {
		return nil, err
	}
	if err := p.Bind(req.GetFingerprint()); err != nil {
		return nil, err
	}
	return b.write(ctx, req.GetRequestId(), p.Command)
}

// writtenAsApproved is written for a command that scales or deletes. It needs a plan only if the request names one.
func (b *base) writtenAsApproved(ctx context.Context, req approval, cmd *raftlogv1.Command) (*provisionrv1.WriteResponse, error) {
	if req.GetFingerprint() == "" {
		return b.written(ctx, req.GetRequestId(), cmd)
	}
	r := plan.Request{Scale: cmd.GetScalePool()}
	if d := cmd.GetDeleteObject(); d != nil {
		r.Delete = plan.DeletionOf(d.GetKind(), d.GetName())
	}
	version, err := b.writeAsApproved(ctx, req, r, nil)
	if err != nil {
		return nil, err
	}
	return &provisionrv1.WriteResponse{Version: version}, nil
}
