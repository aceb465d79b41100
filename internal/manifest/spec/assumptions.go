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

// Assumptions returns the names of all proofs, as `provisionr verify` shows them. An assumption is something that must be true of every
// machine in a pool, such as its time zone, and a proof is the check of it. Most are checked by the machine itself, and some, such as
// peer.dns, by its peers. A pool gets only the proofs that its spec needs.
func Assumptions() (names []string) {
	for n := agentv1.Proof_Name(1); int(n) < len(agentv1.Proof_Name_name); n++ {
		names = append(names, n.Assumption())
	}
	return names
}

// assumptionField is a field that is set in a pool's spec and has the custom proto option "assumption". That option says, for example, which
// proof checks the field and what happens when it is removed.
type assumptionField struct {
	*provisionrv1.AssumptionOptions
	path   string
	parent protoreflect.Message
	field  protoreflect.FieldDescriptor
}

// assumptionFields returns the assumption fields that are set in m and its nested messages, in order of declaration. where is m's own path.
func assumptionFields(where string, m protoreflect.Message) (all []assumptionField) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if !m.Has(f) {
			continue
		}
		// Unless names a sibling field. If that field is set, the option does not apply.
		if o := OptionsOf(f); o != nil && (o.Unless == "" || !m.Has(fields.ByTextName(o.Unless))) {
			all = append(all, assumptionField{o, join(where, f.JSONName()), m, f})
		}
		switch {
		// Scalars and maps are not searched for nested fields.
		case f.Message() == nil, f.IsMap():
		case f.IsList():
			for j, items := 0, m.Get(f).List(); j < items.Len(); j++ {
				all = append(all, assumptionFields(indexPath(join(where, f.JSONName()), j), items.Get(j).Message())...)
			}
		default:
			all = append(all, assumptionFields(join(where, f.JSONName()), m.Get(f).Message())...)
		}
	}
	return all
}

// OptionsOf returns a field's proto option "assumption", or nil.
func OptionsOf(f protoreflect.FieldDescriptor) *provisionrv1.AssumptionOptions {
	return proto.GetExtension(f.Options(), provisionrv1.E_Assumption).(*provisionrv1.AssumptionOptions)
}

// RequiredProofs returns the names of the optional proofs that the fields set in a pool's spec require.
func RequiredProofs(spec *provisionrv1.PoolSpec) (names []string) {
	for _, s := range assumptionFields("spec", spec.ProtoReflect()) {
		if s.Proof != "" && !slices.Contains(names, s.Proof) {
			names = append(names, s.Proof)
		}
	}
	return names
}

// Removals returns a line for each setting or list item that the old spec has and the new spec lacks, saying what happens to it on the
// machines.
func Removals(was, is *provisionrv1.PoolSpec) (lines []string) {
	seen := map[string]bool{}
	// The first pass marks everything in the new spec as seen. The second reports the rest of the old spec.
	for _, spec := range []*provisionrv1.PoolSpec{is, was} {
		add := func(identity, line string) {
			if !seen[identity] && spec != is {
				lines = append(lines, line)
			}
			seen[identity] = true
		}
		for _, s := range assumptionFields("spec", spec.ProtoReflect()) {
			switch value := s.parent.Get(s.field); {
			// Removed is the text that describes the effect of removing the field. Without it there is nothing to report.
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

// Fill expands the placeholders in the text of a proto option: {} becomes value, and {a.b} becomes the field b of value's field a.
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
