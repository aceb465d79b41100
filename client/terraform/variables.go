package main

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"math/big"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/provisionr/provisionr/internal/manifest/tmpl"
	"github.com/provisionr/provisionr/internal/manifest/tmpl/sites"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// isVariables reports whether a field is a pool's variables. Its attribute has no fixed type, because a map would turn false into text.
func isVariables(f protoreflect.FieldDescriptor) bool {
	return f.FullName() == "provisionr.v1.PoolSpec.variables"
}

// toUntyped converts a value of any type to its JSON form.
func toUntyped(v tftypes.Value) any {
	switch t := v.Type(); {
	case v.IsNull():
		return nil
	case t.Is(tftypes.Object{}), t.Is(tftypes.Map{}):
		entries := map[string]any{}
		for key, entry := range as[members](v) {
			entries[key] = toUntyped(entry)
		}
		return entries
	case t.Is(tftypes.List{}), t.Is(tftypes.Tuple{}), t.Is(tftypes.Set{}):
		items := []any{}
		for _, item := range as[[]tftypes.Value](v) {
			items = append(items, toUntyped(item))
		}
		return items
	case t.Is(tftypes.Bool):
		return as[bool](v)
	case t.Is(tftypes.Number):
		n := as[big.Float](v)
		return json.Number(n.Text('f', -1))
	}
	return as[string](v)
}

// refreshedVariables is like [refreshedState] for a pool's variables. A type that no template needs is no drift, because the servers do
// not always store it.
func refreshedVariables(prior tftypes.Value, want, live *provisionrv1.PoolSpec) tftypes.Value {
	needed := func(types map[string]string) []sites.TypeUse { return sites.TypeUses(live, types) }
	if maps.Equal(want.GetVariables(), live.GetVariables()) && slices.Equal(needed(want.GetVariableTypes()), needed(live.GetVariableTypes())) {
		return prior
	}
	values, types := members{}, map[string]tftypes.Type{}
	for name, text := range live.GetVariables() {
		values[name] = variableValue(text, live.GetVariableTypes()[name])
		types[name] = values[name].Type()
	}
	return tftypes.NewValue(tftypes.Object{AttributeTypes: types}, values)
}

// variableValue returns text for a value that OpenTofu would spell differently, such as 1.10.
func variableValue(text, kind string) tftypes.Value {
	n, _, err := big.ParseFloat(text, 10, 512, big.ToNearestEven)
	switch {
	case kind == tmpl.Null:
		return tftypes.NewValue(tftypes.String, nil)
	case kind == tmpl.Boolean && text == strings.ToLower(text):
		return tftypes.NewValue(tftypes.Bool, text == "true")
	case kind == tmpl.Number && err == nil && n.Text('f', -1) == text:
		return tftypes.NewValue(tftypes.Number, n)
	}
	return tftypes.NewValue(tftypes.String, text)
}

// poolSchemaVersion is 1 since variables is no longer a map of text.
const poolSchemaVersion = 1

// UpgradeState reads the states in which variables was a map of text.
func (r *poolResource) UpgradeState(context.Context) map[int64]resource.StateUpgrader {
	upgrade := func(ctx context.Context, req resource.UpgradeStateRequest, resp *resource.UpgradeStateResponse) {
		state, err := withTypedVariables(req.RawState.JSON)
		if err == nil {
			options := tfprotov6.UnmarshalOpts{ValueFromJSONOpts: tftypes.ValueFromJSONOpts{IgnoreUndefinedAttributes: true}}
			resp.State.Raw, err = tfprotov6.RawState{JSON: state}.UnmarshalWithOpts(resp.State.Schema.Type().TerraformType(ctx), options)
		}
		reportError(&resp.Diagnostics, "Cannot read the pool's state", err)
	}
	return map[int64]resource.StateUpgrader{0: {StateUpgrader: upgrade}}
}

// withTypedVariables adds to the variables in a state the type that OpenTofu stores with a value whose attribute has none.
func withTypedVariables(old []byte) ([]byte, error) {
	var state map[string]any
	decoder := json.NewDecoder(bytes.NewReader(old))
	decoder.UseNumber()
	if err := decoder.Decode(&state); err != nil {
		return nil, err
	}
	spec, _ := state["spec"].(map[string]any)
	if variables, ok := spec["variables"].(map[string]any); ok {
		types := map[string]string{}
		for name := range variables {
			types[name] = "string"
		}
		spec["variables"] = map[string]any{"value": variables, "type": []any{"object", types}}
	}
	return json.Marshal(state)
}
