package spec

import (
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Assumptions returns the names of all proofs, as `provisionr verify` shows them. Most are checked by the machine itself, and some, such as
// peer.dns, by its peers. A pool gets only the proofs that its spec needs.
func Assumptions() (names []string) {
	for n := agentv1.Proof_Name(1); int(n) < len(agentv1.Proof_Name_name); n++ {
		names = append(names, n.Assumption())
	}
	return names
}

// givenField is a field that is set in a pool's spec and has the option assumption.
type givenField struct {
	*provisionrv1.AssumptionOptions
	path   string
	parent protoreflect.Message
	field  protoreflect.FieldDescriptor
}

// givenFields returns those in and below a message, in the order of their declaration. Where is the message's own path.
func givenFields(where string, m protoreflect.Message) (all []givenField) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if !m.Has(f) {
			continue
		}
		if o := OptionsOf(f); o != nil && (o.Unless == "" || !m.Has(fields.ByTextName(o.Unless))) {
			all = append(all, givenField{o, join(where, f.JSONName()), m, f})
		}
		switch {
		case f.Message() == nil, f.IsMap():
		case f.IsList():
			for j, items := 0, m.Get(f).List(); j < items.Len(); j++ {
				all = append(all, givenFields(at(join(where, f.JSONName()), j), items.Get(j).Message())...)
			}
		default:
			all = append(all, givenFields(join(where, f.JSONName()), m.Get(f).Message())...)
		}
	}
	return all
}

// OptionsOf returns a field's option assumption, or nil.
func OptionsOf(f protoreflect.FieldDescriptor) *provisionrv1.AssumptionOptions {
	return proto.GetExtension(f.Options(), provisionrv1.E_Assumption).(*provisionrv1.AssumptionOptions)
}

// RequiredProofs returns the proofs that a machine reports only if its pool asks for them, and that this pool asks for.
func RequiredProofs(spec *provisionrv1.PoolSpec) (names []string) {
	for _, s := range givenFields("spec", spec.ProtoReflect()) {
		if s.Proof != "" && !slices.Contains(names, s.Proof) {
			names = append(names, s.Proof)
		}
	}
	return names
}

// Removals says what becomes of the settings, and of the items of their lists, that was has and is lacks.
func Removals(was, is *provisionrv1.PoolSpec) (lines []string) {
	seen := map[string]bool{}
	for _, spec := range []*provisionrv1.PoolSpec{is, was} {
		add := func(identity, line string) {
			if !seen[identity] && spec != is {
				lines = append(lines, line)
			}
			seen[identity] = true
		}
		for _, s := range givenFields("spec", spec.ProtoReflect()) {
			switch value := s.parent.Get(s.field); {
			case s.Removed == "":
			case s.field.IsList():
				for i := range value.List().Len() {
					line := Fill(s.Removed, value.List().Get(i))
					add(line, line)
				}
			default:
				add(s.path, Fill(s.Removed, value))
			}
		}
	}
	return lines
}

var placeholder = regexp.MustCompile(`\{[a-z_.]*\}`)

// Fill completes the text of a proto option: {} stands for the value, and {a.b} for the field b of its field a.
func Fill(text string, value protoreflect.Value) string {
	return placeholder.ReplaceAllStringFunc(text, func(path string) string {
		v := value
		for _, name := range strings.FieldsFunc(path, func(r rune) bool { return strings.ContainsRune("{.}", r) }) {
			v = v.Message().Get(v.Message().Descriptor().Fields().ByTextName(name))
		}
		return v.String()
	})
}

// MachineSettings returns the fields of PoolSpec that have a proof of their own and affect only the pool's machines, such as timezone and
// sysctl. It selects them by the proto options assumption.proof and grantable, so callers need no change when such a field is added.
func MachineSettings() []protoreflect.FieldDescriptor {
	var settings []protoreflect.FieldDescriptor
	fields := new(provisionrv1.PoolSpec).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		grantable := proto.GetExtension(field.Options(), provisionrv1.E_Grantable).(bool)
		if grantable && OptionsOf(field).GetProof() != "" {
			settings = append(settings, field)
		}
	}
	return settings
}
