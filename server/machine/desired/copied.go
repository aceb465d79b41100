package desired

import (
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// copySettings copies to c the fields of a pool's spec that agents receive unchanged. They have the proto option "copied".
func copySettings(c *agentv1.PoolComponent, pool *provisionrv1.PoolSpec) {
	for field, value := range pool.ProtoReflect().Range {
		if spec.OptionsOf(field).GetCopied() {
			copyField(c.ProtoReflect(), field.Name(), value)
		}
	}
}

// copyField sets a field to a value from the manifest's messages, whose fields have the same names as the agent's.
func copyField(to protoreflect.Message, name protoreflect.Name, value protoreflect.Value) {
	field := to.Descriptor().Fields().ByName(name)
	convert := func(from, empty protoreflect.Value) protoreflect.Value {
		m, ok := from.Interface().(protoreflect.Message)
		if !ok {
			return from
		}
		for f, v := range m.Range {
			copyField(empty.Message(), f.Name(), v)
		}
		return empty
	}
	switch {
	case field.IsMap():
		entries := to.Mutable(field).Map()
		for key, v := range value.Map().Range {
			entries.Set(key, convert(v, entries.NewValue()))
		}
	case field.IsList():
		items := to.Mutable(field).List()
		for i := range value.List().Len() {
			items.Append(convert(value.List().Get(i), items.NewElement()))
		}
	default:
		to.Set(field, convert(value, to.NewField(field)))
	}
}
