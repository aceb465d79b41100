package main

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// withoutDefaults returns a copy of o without the spec fields that spec.Default would fill in again. This lets an imported resource
// match a configuration that omits its defaults.
func withoutDefaults(o *provisionrv1.Object) *provisionrv1.Object {
	defaulted := func(o *provisionrv1.Object) *provisionrv1.Object {
		o = proto.CloneOf(o)
		spec.Default(o)
		return o
	}
	full, minimal := defaulted(o), proto.CloneOf(o)
	clearRedundantFields(objectField(minimal, "spec"), func() bool { return proto.Equal(defaulted(minimal), full) })
	return minimal
}

// clearRedundantFields tries to clear each field of m, and restores the field if equivalent then returns false. It recurses into the nested
// messages that it had to restore.
func clearRedundantFields(m protoreflect.Message, equivalent func() bool) {
	original := proto.Clone(m.Interface()).ProtoReflect()
	for _, f := range writableFields(m.Descriptor()) {
		if !m.Has(f) {
			continue
		}
		if m.Clear(f); equivalent() {
			continue
		}
		m.Set(f, original.Get(f))
		switch {
		case nestedMessage(f) == nil, f.IsMap(): // Scalars and maps are kept whole.
		case f.IsList():
			for i := range m.Get(f).List().Len() {
				clearRedundantFields(m.Get(f).List().Get(i).Message(), equivalent)
			}
		default:
			clearRedundantFields(m.Get(f).Message(), equivalent)
		}
	}
}
