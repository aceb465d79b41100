package state

import (
	"reflect"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// ShallowCopy returns a message whose fields may be assigned. Its submessages, lists and maps are shared with m and must not be
// modified. Zones and runs hold megabytes, which makes proto.Clone too expensive for each of their changes.
func ShallowCopy[M proto.Message](m M) M {
	out := m.ProtoReflect().New()
	ShareFields(out.Interface(), m)
	out.SetUnknown(m.ProtoReflect().GetUnknown())
	return out.Interface().(M)
}

// ShareFields sets every field that is set in from in to, which has the same type. Nested messages and lists are shared, not
// copied, so neither side may modify them afterwards.
func ShareFields(to, from proto.Message) {
	into := to.ProtoReflect()
	from.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		into.Set(f, v)
		return true
	})
}

// The functions below run for every agent report. They use Go's reflection, because protobuf's would make them slower than a deep copy.

// EditableStatus returns a machine in which the fields of the metadata and of the status may be assigned. All else is shared with m.
func EditableStatus(m *provisionrv1.Machine) *provisionrv1.Machine {
	m = shallowCopyFast(m)
	m.Metadata, m.Status = shallowCopyFast(m.Metadata), shallowCopyFast(m.Status)
	return m
}

// shallowCopyFast is like [ShallowCopy], but uses Go's reflection. For a nil message it returns an empty one.
func shallowCopyFast[T any, M interface {
	*T
	proto.Message
}](from M) M {
	to := M(new(T))
	if from == nil {
		return to
	}
	source, target := reflect.ValueOf(from).Elem(), reflect.ValueOf(to).Elem()
	for i := range target.NumField() {
		if field := target.Field(i); field.CanSet() {
			field.Set(source.Field(i))
		}
	}
	to.ProtoReflect().SetUnknown(from.ProtoReflect().GetUnknown())
	return to
}

// onlyProgress reports whether before and after are machines that differ only in their agent's status and proven generation. The result
// is saved in [Write.Progress], so that readers need not compare the rows.
func onlyProgress(before, after any) bool {
	was, _ := before.(*provisionrv1.Machine)
	is, _ := after.(*provisionrv1.Machine)
	if was.GetStatus() == nil || is.GetStatus() == nil {
		return false
	}
	return sharesFields(was, is, "Metadata", "Status") && sharesFields(was.Metadata, is.Metadata, "Version") &&
		sharesFields(was.Status, is.Status, "Agent", "ProvenGeneration", "ProvenAt")
}

// sharesFields reports whether all fields of two messages, except the named ones, are identical. Pointers, slices and maps are compared
// by address.
func sharesFields(a, b proto.Message, except ...string) bool {
	one, other := reflect.ValueOf(a).Elem(), reflect.ValueOf(b).Elem()
	for i := range one.NumField() {
		x, y, same := one.Field(i), other.Field(i), true
		switch {
		// Skip unexported fields, which are protobuf's internal state.
		case !x.CanSet():
		case x.Kind() == reflect.Slice, x.Kind() == reflect.Map:
			same = x.Len() == y.Len() && x.Pointer() == y.Pointer()
		default:
			same = x.Equal(y)
		}
		if !same && !slices.Contains(except, one.Type().Field(i).Name) {
			return false
		}
	}
	return true
}
