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

// The functions below run for each report. They use Go's reflection, because with that of protobuf they cost more than a deep copy.

// EditableStatus returns a machine in which the fields of the metadata and of the status may be assigned. All else is shared with m.
func EditableStatus(m *provisionrv1.Machine) *provisionrv1.Machine {
	m = withFieldsOf(m)
	m.Metadata, m.Status = withFieldsOf(m.Metadata), withFieldsOf(m.Status)
	return m
}

// withFieldsOf returns a new message that shares all with another, which may be nil.
func withFieldsOf[T any, M interface {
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

// onlyProgress decides [Write.Progress] for two versions of a row. It is done once, so that no reader has to compare them.
func onlyProgress(before, after any) bool {
	was, _ := before.(*provisionrv1.Machine)
	is, _ := after.(*provisionrv1.Machine)
	if was.GetStatus() == nil || is.GetStatus() == nil {
		return false
	}
	return sharesFields(was, is, "Metadata", "Status") && sharesFields(was.Metadata, is.Metadata, "Version") &&
		sharesFields(was.Status, is.Status, "Agent", "ProvenGeneration", "ProvenAt")
}

// sharesFields reports whether two messages have the very same values, as after [withFieldsOf], in all but the named fields.
func sharesFields(a, b proto.Message, except ...string) bool {
	one, other := reflect.ValueOf(a).Elem(), reflect.ValueOf(b).Elem()
	for i := range one.NumField() {
		x, y, same := one.Field(i), other.Field(i), true
		switch {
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
