package spec_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func parsedPool(t *testing.T, fields string) *provisionrv1.Object {
	t.Helper()
	objects, err := spec.Parse("pool.yaml", []byte(poolDocument("web", onDebian+fields)))
	if err != nil {
		t.Fatal(err)
	}
	return objects[0]
}

// Lists and maps under variables are stored as JSON. Numbers keep their digits (1.10), a number that JSON cannot spell becomes a string
// (0644), and the values survive being written as a manifest and parsed again.
func TestStructuredVariablesKeepTypesAndDigits(t *testing.T) {
	pool := parsedPool(t, `variables: {s: 1.10, l: [1.10, 0644, 7, "7", True, ~, a<b, "<<", 2026-01-02, "x\ny\n"], m: {b: {}, a: [], 80: no}}`)
	want := map[string]string{
		"l": `[1.10,"0644",7,"7",true,null,"a<b","<<","2026-01-02","x\ny\n"]`,
		"m": `{"80":"no","a":[],"b":{}}`,
	}
	if diff := cmp.Diff(want, pool.GetPool().Spec.StructuredVariables); diff != "" {
		t.Error(diff)
	}
	expectExportWithout(t, pool, "structured")
}

// expectExportWithout checks that a pool survives being written as a manifest, in which a word does not appear.
func expectExportWithout(t *testing.T, pool *provisionrv1.Object, word string) {
	t.Helper()
	text, err := spec.Manifest(pool)
	if err != nil || strings.Contains(string(text), word) {
		t.Fatalf("%v:\n%s", err, text)
	}
	again, err := spec.Parse("again.yaml", text)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(pool, again[0], protocmp.Transform()); diff != "" {
		t.Error(diff)
	}
}

func TestDiffOfVariablesAndData(t *testing.T) {
	got := spec.Diff(parsedPool(t, `variables: {m: {a: 1}}`), parsedPool(t, `variables: {m: x}, files: [{path: /a, data: AA==}]`))
	want := []*provisionrv1.FieldChange{
		{Path: "spec.variables.m", Before: `{"a":1}`, After: "x"},
		{Path: "spec.files[/a].path", After: "/a"},
		{Path: "spec.files[/a].data", After: "1 bytes, sha256 6e340b9cffb37a989ca544e6bb780a2c78901d3fb33738768511a30617afa01d"},
	}
	if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
		t.Error(diff)
	}
}

func TestVariablesKeepTheirTypesInAnExport(t *testing.T) {
	pool := parsedPool(t, `variables: {b: False, n: 1.10, e: 1e3, z: ~, mode: 0755, quoted: "false", word: no, empty: ""}`)
	want := map[string]string{"b": "boolean", "n": "number", "e": "number", "z": "null"}
	if diff := cmp.Diff(want, pool.GetPool().Spec.VariableTypes); diff != "" {
		t.Error(diff)
	}
	expectExportWithout(t, pool, "variableTypes")
}

func TestUnquotedNoIsRefusedOnlyWhereItWouldBeTrue(t *testing.T) {
	for fields, refused := range map[string]bool{
		`variables: {a: no}, files: [{path: /a, template: "{{ if .Vars.a }}y{{ end }}"}]`:   true,
		`variables: {a: "no"}, files: [{path: /a, template: "{{ if .Vars.a }}y{{ end }}"}]`: false,
		`variables: {a: no}, files: [{path: /a, template: "{{ .Vars.a }}"}]`:                false,
	} {
		objects, err := spec.Parse("pool.yaml", []byte(poolDocument("web", onDebian+fields)))
		if err == nil {
			export, _ := spec.Manifest(objects[0])
			_, err = spec.Parse("export.yaml", export)
		}
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "would not read it as false") {
			t.Errorf("%s: got %v, want refused: %t", fields, err, refused)
		}
	}
}

func TestDiffShowsAChangeOfTypeAlone(t *testing.T) {
	got := spec.Diff(parsedPool(t, `variables: {a: "false", b: "1", c: "null"}`), parsedPool(t, `variables: {a: false, b: 2, c: null}`))
	want := []*provisionrv1.FieldChange{
		{Path: "spec.variables.a", Before: `"false"`, After: "false"},
		{Path: "spec.variables.b", Before: "1", After: "2"},
		{Path: "spec.variables.c", Before: `"null"`, After: "null"},
	}
	if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
		t.Error(diff)
	}
}
