package tmpl

import "testing"

// ReadsMembers must be true for every template that might read .Pool.Members, including those that use all of .Pool or the root data,
// and those that do not parse. Listing another pool with the function members does not count.
func TestReadsMembers(t *testing.T) {
	for want, texts := range map[bool][]string{
		true: {
			`{{ len .Pool.Members }}`, `{{ if .Vars.x }}{{ range .Pool.Members }}{{ end }}{{ end }}`, `{{ with .Pool }}{{ .Members }}{{ end }}`,
			`{{ . }}`, `{{ (.Pool).Members }}`, `{{ $p := .Pool }}`, `{{ range .Vars.list }}{{ $.Pool.Members }}{{ end }}`,
			`{{ range .Vars.list }}{{ print $ }}{{ end }}`, `{{ with .Vars.x }}{{ else }}{{ . }}{{ end }}`,
			`{{ define "x" }}{{ .Name }}{{ end }}{{ template "x" . }}`, `{{ invalid`,
		},
		false: {
			`Members`, `{{ .Pool.Name }} {{ .Machine.Pool }} {{ .Vars.Members }}`, `{{ range $i, $x := .Vars.list }}{{ . }}{{ $x }}{{ end }}`,
			`{{ range members "db" }}{{ .Address }} {{ $.Pool.Domain }}{{ end }}`,
		},
	} {
		for _, text := range texts {
			if ReadsMembers(text) != want {
				t.Errorf("ReadsMembers(%s) = %t, want %t", text, !want, want)
			}
		}
	}
}
