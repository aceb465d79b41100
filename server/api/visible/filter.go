package visible

import (
	"context"
	"regexp"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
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

var hiddenFieldPattern = regexp.MustCompile(`(?i)\b(caller|starter)\.(role|scope)\b`)

// CheckSelector refuses a request that selects by a hidden field, since the rows that match would reveal its value.
func CheckSelector(ctx context.Context, req any) error {
	r, ok := req.(interface{ GetFieldSelector() string })
	if !ok || Users(ctx) {
		return nil
	}
	if field := hiddenFieldPattern.FindString(r.GetFieldSelector()); field != "" {
		return errs.New(errs.Denied, "cannot select by %s: only admins may see the rights of users", field).WithHint("select by the name instead")
	}
	return nil
}
