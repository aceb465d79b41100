package main

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// withoutDefaults returns an object without the fields that defaulting would restore. An import then matches a configuration
// that says only what it needs to.
func withoutDefaults(o *provisionrv1.Object) *provisionrv1.Object {
	defaulted := func(o *provisionrv1.Object) *provisionrv1.Object {
		o = proto.CloneOf(o)
		spec.Default(o)
		return o
	}
	full, minimal := defaulted(o), proto.CloneOf(o)
	minimise(part(minimal, "spec"), func() bool { return proto.Equal(defaulted(minimal), full) })
	return minimal
}

// minimise clears every field of m, at any depth, without which the object stays equivalent.
func minimise(m protoreflect.Message, equivalent func() bool) {
	original := proto.Clone(m.Interface()).ProtoReflect()
	for _, f := range writable(m.Descriptor()) {
		if !m.Has(f) {
			continue
		}
		if m.Clear(f); equivalent() {
			continue
		}
		switch m.Set(f, original.Get(f)); {
		case nested(f) == nil, f.IsMap():
		case f.IsList():
			for i := range m.Get(f).List().Len() {
				minimise(m.Get(f).List().Get(i).Message(), equivalent)
			}
		default:
			minimise(m.Get(f).Message(), equivalent)
		}
	}
}
