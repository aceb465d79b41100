package main

import (
	"log"
	"math"
	"regexp"
	"slices"
	"strings"

	"buf.build/gen/go/bufbuild/protovalidate/protocolbuffers/go/buf/validate"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// place says where a value appears: in a response, a request body or a URL. The same message needs a different OpenAPI schema in each.
// A response includes every field without presence tracking, and may gain new fields. A request may omit fields, must follow the
// validation rules, and must not have unknown fields.
type place int

const (
	inResponse place = iota
	inBody
	inURL
)

// named returns a reference to the schema of a message, and adds that schema to the document.
func (doc *openAPI) named(m protoreflect.MessageDescriptor, at place) object {
	name, schemas := string(m.Name()), doc.Components["schemas"]
	if at != inResponse {
		name += "Input"
	}
	if _, ok := schemas[name]; !ok {
		schemas[name] = nil // Reserve the name first, because the message may be recursive.
		schemas[name] = doc.message(m, at, func(protoreflect.FieldDescriptor) bool { return true })
	}
	return ref("schemas", name)
}

func (doc *openAPI) message(m protoreflect.MessageDescriptor, at place, include func(protoreflect.FieldDescriptor) bool) object {
	properties, required := object{}, []string{}
	for f := range each(m.Fields()) {
		if !include(f) {
			continue
		}
		schema := doc.field(f, at)
		switch {
		case at == inResponse && !f.HasPresence(), at == inBody && mustBeSet(f):
			required = append(required, f.JSONName())
		case at == inBody:
			schema = orNull(schema)
		}
		properties[f.JSONName()] = described(schema, f)
	}
	schema := described(object{"type": "object", "properties": properties}, m)
	if len(required) > 0 {
		schema["required"] = required
	}
	if at == inBody {
		schema["additionalProperties"] = false
	}
	return schema
}

func rulesOf(f protoreflect.FieldDescriptor) *validate.FieldRules {
	return messageOption(f, "buf.validate.field", &validate.FieldRules{})
}

// mustBeSet reports whether validation rejects a request that omits the field. A pattern or a list of values that excludes "" makes a
// field required only in request messages, because the objects of a manifest get their defaults before validation.
func mustBeSet(f protoreflect.FieldDescriptor) bool {
	r := rulesOf(f)
	if f.HasPresence() || r.HasIgnore() {
		return r.GetRequired()
	}
	return r.GetRequired() || r.GetString().GetMinLen()+r.GetBytes().GetMinLen()+r.GetRepeated().GetMinItems() > 0 ||
		strings.HasSuffix(string(f.Parent().Name()), "Request") && refusesEmpty(r.GetString())
}

// refusesEmpty reports whether the rules exclude the empty string, by a constant, a list of values or a pattern.
func refusesEmpty(r *validate.StringRules) bool {
	return r.HasConst() || len(r.GetIn()) > 0 && !slices.Contains(r.GetIn(), "") || !regexp.MustCompile(r.GetPattern()).MatchString("")
}

// orNull returns a schema that also accepts null.
func orNull(schema object) object {
	if name, ok := schema["type"].(string); ok && schema["enum"] == nil {
		schema["type"] = []string{name, "null"}
		return schema
	}
	alternatives, ok := schema["anyOf"].([]object)
	if !ok {
		alternatives = []object{schema}
	}
	return object{"anyOf": append(alternatives, object{"type": "null"})}
}

func (doc *openAPI) field(f protoreflect.FieldDescriptor, at place) object {
	var rules *validate.FieldRules
	if at != inResponse {
		rules = rulesOf(f)
	}
	switch {
	case f.IsMap():
		r := rules.GetMap()
		return withoutZeros(object{"type": "object", "additionalProperties": doc.value(f.MapValue(), r.GetValues(), at, false), "maxProperties": r.GetMaxPairs()})
	case f.IsList():
		r := rules.GetRepeated()
		return withoutZeros(object{
			"type": "array", "items": doc.value(f, r.GetItems(), at, false), "minItems": r.GetMinItems(), "maxItems": r.GetMaxItems(), "uniqueItems": r.GetUnique(),
		})
	}
	return doc.value(f, rules, at, !mustBeSet(f))
}

// value returns the schema of a single value. If it is optional, its zero value stands for "not set".
func (doc *openAPI) value(f protoreflect.FieldDescriptor, rules *validate.FieldRules, at place, optional bool) object {
	switch f.Kind() {
	case protoreflect.MessageKind:
		return doc.messageValue(f.Message(), at)
	case protoreflect.EnumKind:
		return doc.enum(f.Enum(), at)
	case protoreflect.StringKind:
		return stringSchema(rules.GetString(), optional)
	case protoreflect.BytesKind:
		return object{"type": "string", "contentEncoding": "base64"}
	case protoreflect.BoolKind:
		return object{"type": "boolean"}
	case protoreflect.DoubleKind:
		return object{"type": "number"}
	case protoreflect.Int32Kind:
		return object{"type": "integer", "format": "int32"}
	case protoreflect.Uint32Kind:
		schema := object{"type": "integer", "format": "int64", "minimum": 0, "maximum": uint32(math.MaxUint32)}
		if r := rules.GetUint32(); r.HasLte() {
			schema["maximum"] = r.GetLte()
		}
		if !optional {
			schema["minimum"] = rules.GetUint32().GetGte()
		}
		return schema
	case protoreflect.Int64Kind, protoreflect.Uint64Kind:
		digits := object{"type": "string", "pattern": "^-?[0-9]+$"}
		if at == inBody {
			return object{"anyOf": []object{digits, {"type": "integer"}}}
		}
		return digits
	}
	log.Fatalf("%s: there is no OpenAPI schema for the type %s yet", f.FullName(), f.Kind())
	return nil
}

func (doc *openAPI) messageValue(m protoreflect.MessageDescriptor, at place) object {
	switch m.FullName() {
	case "google.protobuf.Timestamp":
		return object{"type": "string", "format": "date-time"}
	case "google.protobuf.Duration":
		if at == inURL {
			return object{"type": "string", "examples": []string{"30s"}} // A URL may also use other units, as in 1m30s.
		}
		return object{"type": "string", "pattern": `^-?[0-9]+(\.[0-9]{1,9})?s$`}
	}
	return doc.named(m, at)
}

func (doc *openAPI) enum(e protoreflect.EnumDescriptor, at place) object {
	var names []protoreflect.Name
	for v := range each(e.Values()) {
		names = append(names, v.Name())
	}
	doc.Components["schemas"][string(e.Name())] = described(object{"type": "string", "enum": names}, e)
	if at == inResponse {
		return ref("schemas", string(e.Name()))
	}
	return object{"anyOf": []object{ref("schemas", string(e.Name())), {"type": "integer"}}}
}

func stringSchema(r *validate.StringRules, optional bool) object {
	values, pattern := r.GetIn(), r.GetPattern()
	if r.HasConst() {
		values = []string{r.GetConst()}
	}
	if optional && refusesEmpty(r) {
		values, pattern = append(values, ""), "^$|"+pattern
	}
	if r.HasConst() || len(r.GetIn()) > 0 {
		return object{"type": "string", "enum": values}
	}
	// maxLength counts characters. A limit in bytes is a valid upper bound for it.
	schema := object{"type": "string", "pattern": pattern, "maxLength": max(r.GetMaxLen(), r.GetMaxBytes())}
	if !optional {
		schema["minLength"] = r.GetMinLen()
	}
	return withoutZeros(schema)
}

// withoutZeros drops the keywords of rules that are not set.
func withoutZeros(schema object) object {
	for keyword, value := range schema {
		if value == uint64(0) || value == "" || value == false {
			delete(schema, keyword)
		}
	}
	return schema
}
