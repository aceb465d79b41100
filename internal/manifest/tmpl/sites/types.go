package sites

import (
	"maps"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/tmpl"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// TypeUse is a template that may give another result if a variable has its type than if it is text.
type TypeUse struct {
	Site
	Variable string
}

// TypeUses returns the uses that a pool's templates make of the given types of its variables.
func TypeUses(spec *provisionrv1.PoolSpec, types map[string]string) (uses []TypeUse) {
	if len(types) == 0 {
		return nil
	}
	for _, site := range Templates(spec) {
		for _, name := range tmpl.ReadsTypes(site.Text, spec.GetVariables(), types) {
			uses = append(uses, TypeUse{site, name})
		}
	}
	return uses
}

// PossibleTypeUses is [TypeUses] for a pool that was stored without types. It assumes that the manifest quotes none of its booleans and
// numbers, because the stored pool does not tell.
func PossibleTypeUses(spec *provisionrv1.PoolSpec) []TypeUse {
	types := map[string]string{}
	for name, text := range spec.GetVariables() {
		if kind := tmpl.TypeOf(text); kind != "" && spec.GetVariableTypes()[name] == "" {
			types[name] = kind
		}
	}
	return TypeUses(spec, types)
}

// NeededTypes returns the types that a pool's templates are rendered with: every null, and those that make a difference. Leaving out
// the others keeps a machine's desired state as it is when its files are.
func NeededTypes(spec *provisionrv1.PoolSpec) map[string]string {
	needed := map[string]string{}
	for name, kind := range spec.GetVariableTypes() {
		if kind == tmpl.Null {
			needed[name] = kind
		}
	}
	for _, use := range TypeUses(spec, spec.GetVariableTypes()) {
		needed[use.Variable] = spec.GetVariableTypes()[use.Variable]
	}
	return needed
}

// DropTypes turns a pool's typed variables into text, in place, for a cluster that cannot store types yet. It fails if a template needs one.
func DropTypes(pool *provisionrv1.Pool) error {
	needed := NeededTypes(pool.GetSpec())
	if len(needed) > 0 {
		name := slices.Sorted(maps.Keys(needed))[0]
		return errs.New(errs.Unsupported, "cannot apply pool %s: its templates need the type of variable %s, and types need a finished upgrade",
			pool.GetMetadata().GetName(), name).
			WithHint("finish the upgrade, or write the value in quotes to keep it text as before; text such as \"false\" or \"0\" is true in an if")
	}
	if pool.GetSpec() != nil {
		pool.Spec.VariableTypes = nil
	}
	return nil
}
