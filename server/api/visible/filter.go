package visible

import (
	"context"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/state"
)

// Filter removes from responses and errors the data that the caller, who is identified by the context, may not see. It is safe for
// concurrent use.
type Filter struct {
	read  func() *state.Snapshot
	paths redactablePaths
}

// NewFilter returns a Filter that gets the current state from read.
func NewFilter(read func() *state.Snapshot) *Filter { return &Filter{read: read} }

// callerView decides which parts of a snapshot one caller may see.
type callerView struct {
	caller   *provisionrv1.Caller
	rights   state.Rights
	snapshot *state.Snapshot
}

func newCallerView(ctx context.Context, snapshot *state.Snapshot) callerView {
	return callerView{auth.CallerOf(ctx), auth.FromContext(ctx).Rights(), snapshot}
}

// sees reports whether the caller may read a pool or, for "", the whole cluster.
func (r callerView) sees(pool string) bool {
	return r.rights.RoleOn(pool) >= provisionrv1.Role_ROLE_VIEWER
}

// Users reports whether the caller may see users and their credentials. Only admins may, and they see everything else too.
func Users(ctx context.Context) bool {
	return auth.CallerOf(ctx).GetRole() >= provisionrv1.Role_ROLE_ADMIN
}

// Answer returns the filtered form of a unary method's response.
func (f *Filter) Answer(ctx context.Context, method string, m proto.Message) proto.Message {
	if Users(ctx) {
		return m
	}
	r := newCallerView(ctx, f.read())
	if !r.sees("") && auth.Filtered(method) {
		m = r.withoutHiddenRows(m)
	}
	return f.paths.rewrite(m, r.redact)
}

// Message returns the filtered form of one message of a stream, or nil if the whole message is hidden.
func (f *Filter) Message(ctx context.Context, method string, m proto.Message) proto.Message {
	if Users(ctx) {
		return m
	}
	r := newCallerView(ctx, f.read())
	if auth.Filtered(method) && !r.seesRow(m) {
		return nil
	}
	return f.paths.rewrite(m, r.redact)
}

// Redacted returns a row without the details that are hidden from the caller. A selector must be matched against this form, because the
// rows that it selects would otherwise reveal those details.
func (f *Filter) Redacted(ctx context.Context, row proto.Message) proto.Message {
	if Users(ctx) {
		return row
	}
	return f.paths.rewrite(row, newCallerView(ctx, f.read()).redact)
}
