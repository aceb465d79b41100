package spec

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"buf.build/gen/go/bufbuild/protovalidate/protocolbuffers/go/buf/validate"
	"buf.build/go/protovalidate"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/manifest/spec/foreign"
	"github.com/provisionr/provisionr/internal/text"
)

// checkAnnotations checks the protovalidate rules annotated on the messages.
func checkAnnotations(d *document) {
	message := Message(d.object)
	err := protovalidate.Validate(message)
	var violations *protovalidate.ValidationError
	switch {
	case err == nil:
	case errors.As(err, &violations):
		for _, v := range violations.Violations {
			switch v.Proto.GetRuleId() {
			case "repeated.max_items", "map.max_pairs", "string.max_bytes":
				d.left.exceeded = true
			}
			if d.left.found >= maxFound {
				return
			}
			path, field := locate(message, v.Proto)
			if v.Proto.GetRule() == nil {
				field = nil // a rule of a message or oneof as a whole
			}
			if field == nil && d.misspelt[path] {
				continue
			}
			text, hint := explain(v, field)
			d.complain(path, hint, "%s", text)
		}
	default:
		d.complain("", "", "cannot be checked: %v", err)
	}
}

// locate returns the manifest path of a violation and the field that it is about; the field is nil for a message rule.
func locate(message proto.Message, v *validate.Violation) (string, protoreflect.FieldDescriptor) {
	var (
		path  string
		field protoreflect.FieldDescriptor
	)
	m := message.ProtoReflect().Descriptor()
	for _, e := range v.GetField().GetElements() {
		if m == nil {
			break
		}
		if m.Oneofs().ByName(protoreflect.Name(e.GetFieldName())) != nil {
			return path, nil // a oneof has no field of its own in a manifest
		}
		name := e.GetFieldName()
		if field = m.Fields().ByNumber(protoreflect.FieldNumber(e.GetFieldNumber())); field != nil {
			name = field.JSONName()
			m = ValueOf(field).Message()
		}
		path = join(path, name)
		switch s := e.GetSubscript().(type) {
		case *validate.FieldPathElement_Index:
			path = at(path, int(s.Index))
		case *validate.FieldPathElement_StringKey:
			path = under(path, s.StringKey)
		}
	}
	return path, field
}

// ValueOf returns the field that describes a map's values, or any other field itself.
func ValueOf(f protoreflect.FieldDescriptor) protoreflect.FieldDescriptor {
	if f.IsMap() {
		return f.MapValue()
	}
	return f
}

const (
	labelPattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
	namePattern  = "^[a-z_][a-z0-9_.-]{0,31}$"
)

// explain describes a violation to the user, preferring a message specific to the field over the rule's general one.
func explain(v *protovalidate.Violation, field protoreflect.FieldDescriptor) (message, hint string) {
	rule := v.Proto.GetRuleId()
	if field == nil {
		if rule == "required" {
			return "has no type", "set one of the type fields, for example local: {}"
		}
		return v.Proto.GetMessage(), ""
	}
	value := fmt.Sprint(v.FieldValue.Interface())
	if d, ok := v.FieldValue.Interface().(protoreflect.Message); ok {
		if d, ok := d.Interface().(*durationpb.Duration); ok {
			return durationWords(d.AsDuration(), field), ""
		}
	}
	if value == "" && (rule == "string.in" || rule == "string.min_len") && !field.IsList() {
		return "is missing", requiredHint(field)
	}
	if strings.HasSuffix(rule, ".pattern") {
		if message, hint, ok := patternWords(field, value, v.RuleValue.String(), v.Proto.GetForKey()); ok {
			return message, hint
		}
	}
	switch limit := v.RuleValue; rule {
	case "required":
		return "is missing", requiredHint(field)
	case "string.const":
		return fmt.Sprintf("must be %s, not %s", limit.String(), show(value)), ""
	case "string.in":
		hint := cmp.Or(foreign.Value(string(field.FullName()), value), didYouMean(value, choices(limit)))
		return fmt.Sprintf("must be %s, not %s", oneOf(choices(limit)), show(value)), hint
	case "string.max_len", "string.max_bytes":
		return fmt.Sprintf("is %d bytes long, but at most %s are allowed", len(value), limit), ""
	case "bytes.max_len":
		return fmt.Sprintf("is %d bytes long, but at most %s are allowed", len(v.FieldValue.Bytes()), limit), "use spec.downloads"
	case "string.min_len":
		return "must not be empty", ""
	case "string.ip_prefix":
		if p, err := netip.ParsePrefix(value); err == nil {
			return show(value) + " has host bits set", "for example " + p.Masked().String()
		}
		return fmt.Sprintf("must be a CIDR range, not %s", show(value)), `for example "10.88.0.0/24"`
	case "string.ip":
		return fmt.Sprintf("must be an IPv4 or IPv6 address, not %s", show(value)), ""
	case "string.ip_with_prefixlen":
		return fmt.Sprintf("must be an address with a prefix length, not %s", show(value)), `for example "192.0.2.7/24"`
	case "repeated.min_items":
		return fmt.Sprintf("needs at least %s item", limit), requiredHint(field)
	case "repeated.max_items", "map.max_pairs":
		return fmt.Sprintf("has more than %s items", limit), ""
	case "repeated.unique":
		return "contains a duplicate item", ""
	case "uint32.gte_lte", "uint32.gte":
		if r, err := protovalidate.ResolveFieldRules(field); err == nil {
			return fmt.Sprintf("is %s, but must be %d to %d", value, r.GetUint32().GetGte(), r.GetUint32().GetLte()), ""
		}
	case "uint32.lte":
		return fmt.Sprintf("is %s, but the maximum is %s", value, limit), ""
	case "enum.not_in":
		return "is missing", requiredHint(field)
	}
	return strings.TrimPrefix(v.Proto.GetMessage(), "value "), ""
}

// durationWords describes the bounds of a duration field.
func durationWords(d time.Duration, field protoreflect.FieldDescriptor) string {
	var bounds []string
	if rules, err := protovalidate.ResolveFieldRules(field); err == nil {
		r := rules.GetDuration()
		if r.GetGte() != nil {
			bounds = append(bounds, "at least "+FormatDuration(r.GetGte().AsDuration()))
		}
		if r.GetGt() != nil {
			bounds = append(bounds, "more than "+FormatDuration(r.GetGt().AsDuration()))
		}
		if r.GetLte() != nil {
			bounds = append(bounds, "at most "+FormatDuration(r.GetLte().AsDuration()))
		}
	}
	return fmt.Sprintf("is %s, but must be %s", FormatDuration(d), strings.Join(bounds, " and "))
}

// choices returns the values of an `in` rule, except the empty one that selects the default.
func choices(v protoreflect.Value) []string {
	var out []string
	for i := range v.List().Len() {
		if s := v.List().Get(i).String(); s != "" {
			out = append(out, s)
		}
	}
	return out
}

func didYouMean(value string, names []string) string {
	if n := text.Nearest(value, names); n != "" {
		return "did you mean " + n + "?"
	}
	return ""
}
