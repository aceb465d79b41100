package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/manifest/tmpl/sites"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// dropUnneededTypes removes the types of a pool's variables, in place, if the cluster cannot store them yet, or if the stored pool has
// none and they would be its only change. A manifest that was applied before variables had types thus still matches its pool.
func (r *Plan) dropUnneededTypes() error {
	for i, o := range r.Objects {
		pool := o.GetPool()
		if len(pool.GetSpec().GetVariableTypes()) == 0 {
			continue
		}
		tooEarly := r.Before.FeatureLevel() < state.LevelSafeDefaults
		if !tooEarly && (r.Undo != nil || !onlyGainsTypes(r.Before.Pool(spec.Name(o)), pool)) {
			continue
		}
		if err := sites.DropTypes(pool); err != nil && tooEarly {
			return err
		}
		r.Apply[i].GetPool().Spec.VariableTypes = pool.Spec.VariableTypes
	}
	return nil
}

func onlyGainsTypes(stored, wanted *provisionrv1.Pool) bool {
	if stored == nil || len(stored.GetSpec().GetVariableTypes()) > 0 {
		return false
	}
	untyped := state.ShallowCopy(wanted)
	untyped.Spec = state.ShallowCopy(wanted.GetSpec())
	untyped.Spec.VariableTypes = nil
	return len(spec.Diff(state.ObjectOf(stored), state.ObjectOf(untyped))) == 0
}

// retypedWarnings names what may be rendered differently although only the type of a variable changes.
func retypedWarnings(before, after *provisionrv1.PoolSpec) (warnings []string) {
	retyped := map[string]string{}
	for name, text := range after.GetVariables() {
		was, is := before.GetVariableTypes()[name], after.GetVariableTypes()[name]
		if old, ok := before.GetVariables()[name]; ok && old == text && was != is {
			retyped[name] = cmp.Or(is, was)
		}
	}
	for _, use := range sites.TypeUses(after, retyped) {
		warnings = append(warnings, fmt.Sprintf("%s %s may change, because variable %s changes its type; `provisionr plan --machines` shows how",
			use.Kind, use.Name, use.Variable))
	}
	return slices.Compact(warnings)
}
