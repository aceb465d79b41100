// Package query selects, sorts and pages proto messages by their labels and fields.
//
// Fields are named by their path in a manifest, such as status.phase. Paths and values are checked against the message's
// descriptor when a query is parsed, so a typing mistake is an error and not an empty result.
package query

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
)

// field is a resolved path. If its last step is a map, key names the entry.
type field struct {
	steps []protoreflect.FieldDescriptor
	key   string
}

func resolve(m protoreflect.MessageDescriptor, path string) (field, error) {
	var f field
	for rest, more := path, true; more; {
		var name string
		name, rest, more = strings.Cut(rest, ".")
		if m == nil {
			return f, errs.New(errs.Invalid, "there is no field %q: %s has no fields", path, f.leaf().JSONName())
		}
		step := m.Fields().ByJSONName(name)
		if step == nil {
			return f, errs.New(errs.Invalid, "there is no field %q", path).WithHint("the fields there are %s", fieldNames(m))
		}
		f.steps, m = append(f.steps, step), step.Message()
		if step.IsMap() {
			if f.key = rest; rest == "" || step.MapKey().Kind() != protoreflect.StringKind {
				return f, errs.New(errs.Invalid, "%s is a map", name).WithHint("name one entry, as in %s.KEY", name)
			}
			break
		}
	}
	return f, nil
}

func fieldNames(m protoreflect.MessageDescriptor) string {
	names := make([]string, m.Fields().Len())
	for i := range names {
		names[i] = m.Fields().Get(i).JSONName()
	}
	return strings.Join(names, ", ")
}

// leaf describes the values at the end of the path.
func (f field) leaf() protoreflect.FieldDescriptor {
	last := f.steps[len(f.steps)-1]
	if last.IsMap() {
		return last.MapValue()
	}
	return last
}

// visit calls each with every value at the path: one per item where the path crosses a list. A scalar that is not set has its
// zero value, and a missing map entry has none.
func (f field) visit(m protoreflect.Message, each func(v protoreflect.Value, set bool)) {
	step := f.steps[0]
	next := each
	if len(f.steps) > 1 {
		next = func(v protoreflect.Value, _ bool) { field{f.steps[1:], f.key}.visit(v.Message(), each) }
	}
	switch v := m.Get(step); {
	case step.IsMap():
		if entry := v.Map().Get(protoreflect.ValueOfString(f.key).MapKey()); entry.IsValid() {
			each(entry, true)
		}
	case step.IsList():
		for i := range v.List().Len() {
			next(v.List().Get(i), true)
		}
	default:
		next(v, m.Has(step))
	}
}

const (
	timestampType = "google.protobuf.Timestamp"
	durationType  = "google.protobuf.Duration"
)

// checkComparable refuses a field whose values have no order.
func (f field) checkComparable() error {
	if m := f.leaf().Message(); m != nil && m.FullName() != timestampType && m.FullName() != durationType {
		return errs.New(errs.Invalid, "%s is not a single value", f.leaf().JSONName()).WithHint("name one of its fields: %s", fieldNames(m))
	}
	return nil
}

// encode returns a string that sorts as the value does among values of its type.
func encode(value any) string {
	const sign = 1 << 63
	switch v := value.(type) {
	case string:
		return v
	case uint32, uint64:
		return fmt.Sprintf("%016x", v)
	case int64:
		return encode(uint64(v) ^ sign)
	case int32:
		return encode(int64(v))
	case protoreflect.EnumNumber:
		return encode(int64(v))
	case float64:
		if v < 0 {
			return encode(^math.Float64bits(v))
		}
		return encode(math.Float64bits(v) | sign)
	case protoreflect.Message:
		return encode(v.Interface())
	case interface {
		GetSeconds() int64
		GetNanos() int32
	}:
		return encode(v.GetSeconds()) + encode(v.GetNanos())
	}
	return fmt.Sprint(value)
}

// parse reads a value of the field as a user writes it, and encodes it.
func (f field) parse(text string) (string, error) {
	if err := f.checkComparable(); err != nil {
		return "", err
	}
	var value any = text
	var err error
	leaf, want := f.leaf(), "a number"
	switch leaf.Kind() {
	case protoreflect.BoolKind:
		want = "true or false"
		value, err = strconv.ParseBool(text)
	case protoreflect.Uint32Kind, protoreflect.Uint64Kind:
		value, err = strconv.ParseUint(text, 10, 64)
	case protoreflect.Int32Kind, protoreflect.Int64Kind:
		value, err = strconv.ParseInt(text, 10, 64)
	case protoreflect.DoubleKind:
		value, err = strconv.ParseFloat(text, 64)
	case protoreflect.EnumKind:
		want = "one of " + strings.Join(spec.EnumNames(leaf.Enum()), ", ")
		value, err = parseEnum(leaf.Enum(), text)
	case protoreflect.MessageKind:
		if leaf.Message().FullName() == durationType {
			d, invalid := time.ParseDuration(text)
			value, err, want = durationpb.New(d), invalid, "a duration such as 90s"
		} else {
			t, invalid := time.Parse(time.RFC3339, text)
			value, err, want = timestamppb.New(t), invalid, "a time such as 2030-01-31T12:00:00Z"
		}
	}
	if err != nil {
		return "", errs.New(errs.Invalid, "%s cannot be %q", leaf.JSONName(), text).WithHint("use %s", want)
	}
	return encode(value), nil
}

func parseEnum(e protoreflect.EnumDescriptor, text string) (protoreflect.EnumNumber, error) {
	for i := range e.Values().Len() {
		if v := e.Values().Get(i); strings.EqualFold(text, spec.EnumName(v)) || text == string(v.Name()) {
			return v.Number(), nil
		}
	}
	return 0, strconv.ErrSyntax
}
