package main

import (
	"encoding/base64"
	"encoding/json"
	"math/big"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-go/tftypes"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/manifest/spec"
)

// members are the attributes of an object, or the entries of a map.
type members = map[string]tftypes.Value

// as returns the content of a value whose type the schema guarantees. A null or missing value gives the zero value.
func as[T any](v tftypes.Value) (content T) {
	if v.Type() != nil {
		_ = v.As(&content)
	}
	return content
}

// absent returns the value of what a configuration leaves out: null or, for repeated blocks, an empty list.
func absent(t tftypes.Type) tftypes.Value {
	if list, ok := t.(tftypes.List); ok && list.ElementType.Is(tftypes.Object{}) {
		return tftypes.NewValue(t, []tftypes.Value{})
	}
	return tftypes.NewValue(t, nil)
}

// written returns the attributes of v that are fields of m, spelled as in a manifest.
func written(m protoreflect.MessageDescriptor, v tftypes.Value) map[string]any {
	out := map[string]any{}
	for name, f := range writable(m) {
		attribute := as[members](v)[name]
		if !attribute.IsNull() && !attribute.Equal(absent(attribute.Type())) {
			out[f.JSONName()] = writtenValue(f, attribute)
		}
	}
	return out
}

func writtenValue(f protoreflect.FieldDescriptor, v tftypes.Value) any {
	switch t := v.Type(); {
	case v.IsNull():
		return nil
	case t.Is(tftypes.Object{}):
		return written(nested(f), v)
	case f.IsMap() && nested(f) != nil:
		return writtenEntries(nested(f), as[[]tftypes.Value](v))
	case t.Is(tftypes.List{}):
		items := []any{}
		for _, item := range as[[]tftypes.Value](v) {
			items = append(items, writtenValue(f, item))
		}
		return items
	case t.Is(tftypes.Map{}):
		entries := map[string]any{}
		for key, entry := range as[members](v) {
			entries[key] = writtenValue(f, entry)
		}
		return entries
	case t.Is(tftypes.Bool):
		return as[bool](v)
	case t.Is(tftypes.Number):
		n := as[big.Float](v)
		return json.Number(n.Text('f', -1))
	}
	return as[string](v)
}

func keyOf(entry tftypes.Value) string { return as[string](as[members](entry)[entryKey]) }

// writtenEntries returns blocks as a map. It keeps a key that is given twice, for package spec to report.
func writtenEntries(m protoreflect.MessageDescriptor, blocks []tftypes.Value) json.RawMessage {
	var pairs []string
	for _, entry := range blocks {
		pair, _ := json.Marshal(map[string]any{keyOf(entry): written(m, entry)}) // It has only what JSON can hold.
		pairs = append(pairs, string(pair[1:len(pair)-1]))
	}
	return json.RawMessage("{" + strings.Join(pairs, ",") + "}")
}

// refreshedEntries is [refreshed] for the blocks of a map. They keep their order, and new ones follow by key.
func refreshedEntries(t tftypes.List, prior []tftypes.Value, want, live protoreflect.Map) tftypes.Value {
	var added []string
	for key := range live.Range {
		if !want.Has(key) {
			added = append(added, key.String())
		}
	}
	slices.Sort(added)
	var items []tftypes.Value
	for _, entry := range prior {
		if key := protoreflect.ValueOfString(keyOf(entry)).MapKey(); live.Has(key) && want.Has(key) {
			items = append(items, refreshed(t.ElementType, entry, want.Get(key).Message(), live.Get(key).Message()))
		}
	}
	for _, key := range added {
		value := live.Get(protoreflect.ValueOfString(key).MapKey()).Message()
		entry := as[members](refreshed(t.ElementType, tftypes.NewValue(t.ElementType, nil), value.New(), value))
		entry[entryKey] = tftypes.NewValue(tftypes.String, key)
		items = append(items, tftypes.NewValue(t.ElementType, entry))
	}
	return tftypes.NewValue(t, items)
}

// refreshed returns the object to store after reading from the server. Want is what prior means once it has its defaults. Wherever
// the server agrees with that, prior stays as it is written, so that a default or "120s" for "2m" does not look like drift.
// Attributes that are not fields of the message stay too.
func refreshed(t tftypes.Type, prior tftypes.Value, want, live protoreflect.Message) tftypes.Value {
	out, types := members{}, t.(tftypes.Object).AttributeTypes
	for name, t := range types {
		if out[name] = as[members](prior)[name]; out[name].IsNull() {
			out[name] = absent(t)
		}
	}
	for name, f := range writable(live.Descriptor()) {
		switch {
		case want.Has(f) == live.Has(f) && want.Get(f).Equal(live.Get(f)):
		case live.Has(f) || f.Name() == "size":
			// A size of zero is not null, which would mean that the size is managed elsewhere.
			out[name] = refreshedField(f, out[name], want.Get(f), live.Get(f))
		default:
			out[name] = absent(types[name])
		}
	}
	return tftypes.NewValue(t, out)
}

func refreshedField(f protoreflect.FieldDescriptor, prior tftypes.Value, want, live protoreflect.Value) tftypes.Value {
	switch t := prior.Type().(type) {
	case tftypes.List:
		if f.IsMap() {
			return refreshedEntries(t, as[[]tftypes.Value](prior), want.Map(), live.Map())
		}
		before, items := as[[]tftypes.Value](prior), make([]tftypes.Value, live.List().Len())
		for i := range items {
			if i < min(len(before), want.List().Len()) {
				items[i] = refreshedField(f, before[i], want.List().Get(i), live.List().Get(i))
			} else {
				items[i] = refreshedField(f, tftypes.NewValue(t.ElementType, nil), live.List().NewElement(), live.List().Get(i))
			}
		}
		return tftypes.NewValue(t, items)
	case tftypes.Map:
		entries := members{}
		for key, v := range live.Map().Range {
			entries[key.String()] = refreshedField(f.MapValue(), tftypes.NewValue(t.ElementType, nil), live.Map().NewValue(), v)
		}
		return tftypes.NewValue(t, entries)
	case tftypes.Object:
		return refreshed(t, prior, want.Message(), live.Message())
	}
	return tftypes.NewValue(prior.Type(), scalar(f, live))
}

func scalar(f protoreflect.FieldDescriptor, v protoreflect.Value) any {
	switch f.Kind() {
	case protoreflect.MessageKind:
		return spec.FormatDuration(v.Message().Interface().(*durationpb.Duration).AsDuration())
	case protoreflect.BytesKind:
		return base64.StdEncoding.EncodeToString(v.Bytes())
	case protoreflect.EnumKind:
		if known := f.Enum().Values().ByNumber(v.Enum()); known != nil {
			return spec.EnumName(known)
		}
		return v.String()
	case protoreflect.DoubleKind:
		// OpenTofu reads 0.1 with 512 bits, which differs from the nearest float64.
		n, _, _ := big.ParseFloat(v.String(), 10, 512, big.ToNearestEven)
		return n
	}
	return v.Interface()
}
