package wording

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"

	"buf.build/go/protovalidate"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/provisionr/provisionr/internal/manifest/spec/foreign"
)

// The patterns that the .proto files have for the names of objects and of accounts.
const (
	LabelPattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
	namePattern  = "^[a-z_][a-z0-9_.-]{0,31}$"
)

// Violation returns a readable message and a hint for a violation of a field's protovalidate rule.
func Violation(v *protovalidate.Violation, field protoreflect.FieldDescriptor) (message, hint string) {
	rule, value := v.Proto.GetRuleId(), fmt.Sprint(v.FieldValue.Interface())
	if value == "" && (rule == "string.in" || rule == "string.min_len") && !field.IsList() {
		return "is missing", requiredHint(field)
	}
	if strings.HasSuffix(rule, ".pattern") {
		if message, hint, ok := describePatternViolation(field, value, v.RuleValue.String(), v.Proto.GetForKey()); ok {
			return message, hint
		}
	}
	switch limit := v.RuleValue; rule {
	case "required", "enum.not_in":
		return "is missing", requiredHint(field)
	case "string.const":
		return fmt.Sprintf("must be %s, not %s", limit.String(), Show(value)), ""
	case "string.in":
		hint := cmp.Or(foreign.Value(string(field.FullName()), value), DidYouMean(value, choices(limit)))
		return fmt.Sprintf("must be %s, not %s", OneOf(choices(limit)), Show(value)), hint
	case "string.max_len", "string.max_bytes":
		return fmt.Sprintf("is %d bytes long, but at most %s are allowed", len(value), limit), ""
	case "bytes.max_len":
		return fmt.Sprintf("is %d bytes long, but at most %s are allowed", len(v.FieldValue.Bytes()), limit), "use spec.downloads"
	case "string.min_len":
		return "must not be empty", ""
	case "string.ip_prefix":
		if p, err := netip.ParsePrefix(value); err == nil {
			return Show(value) + " has host bits set", "for example " + p.Masked().String()
		}
		return fmt.Sprintf("must be a CIDR range, not %s", Show(value)), `for example "10.88.0.0/24"`
	case "string.ip":
		return fmt.Sprintf("must be an IPv4 or IPv6 address, not %s", Show(value)), ""
	case "string.ip_with_prefixlen":
		return fmt.Sprintf("must be an address with a prefix length, not %s", Show(value)), `for example "192.0.2.7/24"`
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
	}
	return strings.TrimPrefix(v.Proto.GetMessage(), "value "), ""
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
