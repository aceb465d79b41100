package spec_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/provisionr/provisionr/internal/manifest/spec"
)

func TestInheritedProvidersAreOverridden(t *testing.T) {
	for _, tt := range []struct{ base, own, want string }{
		{`provider: a`, `providers: [b, c]`, `providers: [b, c]`},
		{`providers: [a, b], providerPolicy: fallback`, `provider: c`, `provider: c`},
		{`providers: [a, b], providerPolicy: fallback`, `providers: [c]`, `providers: [c], providerPolicy: fallback`},
		{
			`provider: a, perProvider: {a: {types: [x], network: n}, b: {types: [y]}}`, `perProvider: {a: {types: [z]}}`,
			`provider: a, perProvider: {a: {types: [z], network: n}, b: {types: [y]}}`,
		},
	} {
		objects, err := spec.Parse("pools.yaml", []byte(
			poolDocument("base", onDebian+tt.base)+poolDocument("child", "extends: base, "+tt.own)+poolDocument("want", onDebian+tt.want)))
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(objects[2].GetPool().Spec, objects[1].GetPool().Spec, protocmp.Transform()); diff != "" {
			t.Errorf("%s over %s: %s", tt.own, tt.base, diff)
		}
	}
}

func TestEmptyProvidersAreRefused(t *testing.T) {
	for _, fields := range []string{onDebian + "providers: []", "extends: base, providers: []"} {
		_, err := spec.Parse("pools.yaml", []byte(poolDocument("base", onDebian+"provider: a")+poolDocument("db", fields)))
		if err == nil || !strings.Contains(err.Error(), "spec.providers: is an empty list") {
			t.Errorf("%s: got %v, want a refusal", fields, err)
		}
	}
}

// A pool's providers and networks must exist. Settings for an unknown provider that the pool does not use are accepted, unless the name
// looks like a typo, so that one manifest can serve several clusters.
func TestReferencesOfProviders(t *testing.T) {
	known := spec.Options{Known: func(kind, name string) bool { return kind == "Zone" || name == "amazon" || name == "google" }}
	known.ProviderNames = []string{"amazon", "google"}
	for fields, want := range map[string]string{
		`providers: [amazon, gogle]`:                                    `spec.providers[1]: there is no Provider "gogle" (did you mean google?`,
		`provider: gogle`:                                               `spec.provider: there is no Provider "gogle" (did you mean google?`,
		`providers: [amazon, google]`:                                   "",
		`providers: [amazon, azure]`:                                    `spec.providers[1]: there is no Provider "azure" (apply it first`,
		`provider: amazon, perProvider: {amazon: {network: vpc}}`:       `spec.perProvider["amazon"].network: there is no Network "vpc"`,
		`provider: amazon, perProvider: {amazn: {types: [m7i.large]}}`:  `there is no Provider "amazn" (did you mean amazon?)`,
		`provider: amazon, perProvider: {hetzner: {network: not-here}}`: "",
	} {
		objects, err := spec.Parse("db.yaml", []byte(poolDocument("db", onDebian+fields)))
		if err != nil {
			t.Fatal(err)
		}
		spec.Default(objects[0])
		if err := spec.ValidateAll(objects, known); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", fields, err, want)
		}
	}
}
