package visible

import (
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/provisionr/provisionr/server/state"
)

// redactablePaths caches, for each message type, the fields that can contain a message that may need redacting. rewrite skips all other
// fields, so it does not traverse a long list of machines, for example.
type redactablePaths struct{ byType sync.Map }

func (p *redactablePaths) fieldsOf(d protoreflect.MessageDescriptor) (fields []protoreflect.FieldDescriptor) {
	if known, ok := p.byType.Load(d); ok {
		return known.([]protoreflect.FieldDescriptor)
	}
	for i := range d.Fields().Len() {
		if f := d.Fields().Get(i); canContainRedactable(f.Message(), map[protoreflect.FullName]bool{}) {
			fields = append(fields, f)
		}
	}
	p.byType.Store(d, fields)
	return fields
}

// canContainRedactable reports whether the type d is redactable, or has a field of such a type at any depth.
func canContainRedactable(d protoreflect.MessageDescriptor, visited map[protoreflect.FullName]bool) bool {
	if d == nil || visited[d.FullName()] {
		return false
	}
	visited[d.FullName()] = true
	for i := range d.Fields().Len() {
		if canContainRedactable(d.Fields().Get(i).Message(), visited) {
			return true
		}
	}
	return redactable(d)
}

// rewrite returns a message in which every redactable part, at any depth, has passed through change. It does not modify m.
func (p *redactablePaths) rewrite(m proto.Message, change func(proto.Message) proto.Message) proto.Message {
	m = change(m)
	rewriteValue := func(v protoreflect.Value) protoreflect.Value {
		return protoreflect.ValueOfMessage(p.rewrite(v.Message().Interface(), change).ProtoReflect())
	}
	original := m.ProtoReflect()
	for _, field := range p.fieldsOf(original.Descriptor()) {
		if !original.Has(field) {
			continue
		}
		old, value := original.Get(field), original.NewField(field)
		switch {
		case field.IsList():
			for i := range old.List().Len() {
				value.List().Append(rewriteValue(old.List().Get(i)))
			}
		case field.IsMap():
			for key, v := range old.Map().Range {
				value.Map().Set(key, rewriteValue(v))
			}
		default:
			value = rewriteValue(old)
		}
		m = state.ShallowCopy(m)
		m.ProtoReflect().Set(field, value)
	}
	return m
}
