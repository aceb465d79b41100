package tmpl_test

import (
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/tmpl"
)

func typedData() tmpl.Data {
	variables := map[string]string{"off": "False", "on": "true", "zero": "0.0", "port": "80", "high": "443", "version": "1.10", "big": "1e3"}
	data := tmpl.Sample("web", "example.org", 2, variables)
	data.Types = map[string]string{}
	for name, text := range variables {
		data.Types[name] = tmpl.TypeOf(text)
	}
	variables["quoted"] = "false"
	_ = data.AddStructured("ports", "[80, 1.5]")
	return data
}

// Each of these templates needs types, and ReadsTypes says so.
func TestTypedVariables(t *testing.T) {
	for text, want := range map[string]string{
		`{{ if .Vars.off }}y{{ else }}n{{ end }}`:                                   "n",
		`{{ with $.Vars.zero }}y{{ else }}n{{ end }}`:                               "n",
		`{{ $v := .Vars.off }}{{ not $v }}`:                                         "true",
		`{{ or .Vars.zero 5 }} {{ and .Vars.on .Vars.off }}`:                        "5 False",
		`{{ if index .Vars "off" }}y{{ end }}`:                                      "",
		`{{ if .Vars.off | default true }}y{{ end }}`:                               "",
		`{{ range $k, $v := .Vars }}{{ if not $v }}{{ $k }} {{ end }}{{ end }}`:     "off zero ",
		`{{ define "t" }}{{ if . }}y{{ end }}{{ end }}{{ template "t" .Vars.off }}`: "",
		`{{ eq .Vars.port 1 80 }} {{ eq .Vars.off false }} {{ ne .Vars.on true }}`:  "true true false",
		`{{ gt .Vars.high .Vars.port }} {{ lt .Vars.port "443" }}`:                  "true true",
		`{{ ge .Vars.big 1000 }} {{ le .Vars.version 1.1 }}`:                        "true true",
		`{{ toJson (list .Vars.off .Vars.version .Vars.quoted) }}`:                  `[false,1.10,"false"]`,
		`{{ toYaml (dict "a" .Vars.port) }}`:                                        "a: 80",
		`{{ printf "%04d %.1f %t" .Vars.port .Vars.port .Vars.off }}`:               "0080 80.0 false",
		`{{ has .Vars.port .Vars.ports }} {{ without .Vars.ports .Vars.port }}`:     "true [1.5]",
	} {
		data := typedData()
		if got, err := tmpl.Render(text, data); err != nil || string(got) != want {
			t.Errorf("%s gives %q, %v, want %q", text, got, err, want)
		}
		if len(tmpl.ReadsTypes(text, data.Vars, data.Types)) == 0 {
			t.Errorf("%s is said to read no type", text)
		}
	}
}

// Templates that treat variables as text give the same result with types, and ReadsTypes says so.
func TestTypedVariablesStillWorkAsText(t *testing.T) {
	for _, text := range []string{
		`{{ .Vars.off }} {{ .Vars.zero }} {{ .Vars.version }} {{ .Vars.big }} {{ .Vars }}`,
		`{{ eq .Vars.port "80" }} {{ ne "False" .Vars.off }} {{ .Vars.version | eq "1.1" }}`,
		`{{ if .Vars.on }}y{{ end }}{{ if .Vars.port }}y{{ end }}{{ if .Vars.quoted }}y{{ end }}`,
		`{{ gt (int .Vars.port) 1024 }} {{ add .Vars.port 1 }} {{ ternary 1 2 .Vars.on }} {{ .Vars.zero | default 1 }}`,
		`{{ upper .Vars.off }} {{ quote .Vars.version }} {{ replace "." "_" .Vars.version }} {{ toString .Vars.zero }}`,
		`{{ len .Vars.off }} {{ slice .Vars.version 0 1 }} {{ index .Vars.port 0 }} {{ print .Vars.port .Vars.high }}`,
		`{{ printf "%s %5v %q 1%%" .Vars.port .Vars.zero .Vars.off }} {{ join (list .Vars.port .Vars.off) "," }}`,
		`{{ range $name, $value := .Vars }}{{ if ne $name "on" }}{{ $value }}{{ end }}{{ end }}`,
		`{{ range $i, $m := .Pool.Members }}{{ if gt $i 0 }},{{ end }}{{ eq $m.Index $.Machine.Index }}{{ eq $m $m }}{{ end }}`,
		`{{ lt "10" "9" }} {{ eq "1.0" "1" }} {{ eq true true }} {{ len .Pool.Members }} {{ slice .Pool.Members 1 }} {{ toJson .Vars.ports }}`,
	} {
		data := typedData()
		if names := tmpl.ReadsTypes(text, data.Vars, data.Types); len(names) > 0 {
			t.Errorf("%s is said to read the types of %v", text, names)
		}
		got, err := tmpl.Render(text, data)
		data.Types = nil
		if want, wantErr := tmpl.Render(text, data); err != nil || wantErr != nil || string(got) != string(want) {
			t.Errorf("%s gives %q, %v with types, and %q, %v without", text, got, err, want, wantErr)
		}
	}
}

func TestNullVariable(t *testing.T) {
	data := tmpl.Data{Vars: map[string]string{"a": ""}, Types: map[string]string{"a": tmpl.Null}}
	got, err := tmpl.Render(`[{{ .Vars.a }}{{ range .Vars.a }}x{{ end }}] {{ .Vars.a | default 1 }} {{ eq .Vars.a "" }} {{ toJson .Vars.a }}`, data)
	if want := "[] 1 true null"; err != nil || string(got) != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
