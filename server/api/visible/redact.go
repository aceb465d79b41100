package visible

import (
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// redactable reports whether redact may change messages of a type.
func redactable(d protoreflect.MessageDescriptor) bool {
	return slices.Contains([]protoreflect.Name{"Caller", "Event", "StepPlan"}, d.Name())
}

// redact returns a part of a response without the details that are hidden from the caller, who is not an admin. It does not modify m.
func (r callerView) redact(m proto.Message) proto.Message {
	switch m := m.(type) {
	case *provisionrv1.Caller:
		// Everybody may see which user did something, but not that user's role or scope.
		if m.GetKind() == "user" && m.GetName() != r.caller.GetName() {
			return &provisionrv1.Caller{Name: m.GetName(), Kind: m.GetKind(), TraceParent: m.GetTraceParent()}
		}
	case *provisionrv1.Event:
		return event.Redacted(m)
	case *provisionrv1.StepPlan:
		step := state.ShallowCopy(m)
		step.Changes = nil
		for _, c := range m.GetChanges() {
			step.Changes = append(step.Changes, r.redactStoredChange(c))
		}
		return step
	}
	return m
}

// HiddenUserChange returns the placeholder that non-admins see instead of a planned change to a user. Its action is always "update", so
// that nobody assumes that the user is unchanged.
func HiddenUserChange(name string) *provisionrv1.Change {
	return &provisionrv1.Change{Action: "update", Kind: "User", Name: name, Warnings: []string{"only admins can see whether this user changes"}}
}

// redactStoredChange redacts a change in the stored plan of a workflow run. The plan was made with the rights of the user who started
// the run, which may exceed the caller's.
func (r callerView) redactStoredChange(c *provisionrv1.Change) *provisionrv1.Change {
	if c.GetKind() == "User" {
		return HiddenUserChange(c.Name)
	}
	if r.sees("") { // The caller has a cluster-wide role.
		return c
	}
	c = proto.CloneOf(c)
	r.replaceHiddenLines(c.ProtoReflect())
	r.replaceHiddenLines(c.GetOverview().ProtoReflect())
	return c
}

// replaceHiddenLines replaces, in place, each string in m's lists that mentions a pool or workflow that the caller may not see.
func (r callerView) replaceHiddenLines(m protoreflect.Message) {
	for field, value := range m.Range {
		if !field.IsList() || field.Kind() != protoreflect.StringKind {
			continue
		}
		for lines, i := value.List(), 0; i < lines.Len(); i++ {
			if slices.ContainsFunc(mention.FindAllString(lines.Get(i).String(), -1), r.mustHide) {
				lines.Set(i, protoreflect.ValueOfString("a pool or workflow that you cannot see is affected"))
			}
		}
	}
}
