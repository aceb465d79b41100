// Package since reads the proto option since_level, which names the feature level that introduced a field.
package since

import (
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Level returns the feature level that is needed to understand m: the highest since_level option among its set fields, at any
// depth.
func Level(m protoreflect.Message) (level uint32) {
	gates := gatesOf(m.Descriptor())
	if len(gates) == 0 {
		return 0
	}
	for f, v := range m.Range {
		since, gated := gates[f.Number()]
		level = max(level, since)
		switch {
		// Nothing below this field has a since_level.
		case !gated, messageOf(f) == nil:
		case f.IsMap():
			for _, v := range v.Map().Range {
				level = max(level, Level(v.Message()))
			}
		case f.IsList():
			for i := range v.List().Len() {
				level = max(level, Level(v.List().Get(i).Message()))
			}
		default:
			level = max(level, Level(v.Message()))
		}
	}
	return level
}

// gateCache holds the results of gatesOf. Reading options is slow, and every write needs them.
var gateCache sync.Map

// gatesOf maps the number of each gated field of a message type (see isGated) to its since_level. The level is 0 for a field that only
// contains gated fields.
func gatesOf(d protoreflect.MessageDescriptor) map[protoreflect.FieldNumber]uint32 {
	if gates, ok := gateCache.Load(d); ok {
		return gates.(map[protoreflect.FieldNumber]uint32)
	}
	gates := map[protoreflect.FieldNumber]uint32{}
	for i := range d.Fields().Len() {
		if f := d.Fields().Get(i); isGated(f, map[protoreflect.MessageDescriptor]bool{}) {
			gates[f.Number()] = proto.GetExtension(f.Options(), provisionrv1.E_SinceLevel).(uint32)
		}
	}
	gateCache.Store(d, gates)
	return gates
}

// isGated reports whether a field, or any field below it, has a since_level.
func isGated(f protoreflect.FieldDescriptor, seen map[protoreflect.MessageDescriptor]bool) bool {
	gated := proto.HasExtension(f.Options(), provisionrv1.E_SinceLevel)
	if d := messageOf(f); d != nil && !seen[d] {
		seen[d] = true
		for i := range d.Fields().Len() {
			gated = gated || isGated(d.Fields().Get(i), seen)
		}
	}
	return gated
}

// messageOf returns the type of a field's values, or nil if they are not messages.
func messageOf(f protoreflect.FieldDescriptor) protoreflect.MessageDescriptor {
	if f.IsMap() {
		f = f.MapValue()
	}
	return f.Message()
}
