package tmpl_test

import (
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/tmpl"
)

func TestNewer(t *testing.T) {
	for text, want := range map[string]bool{
		"add .Machine.CPUs": false,
		"{{ if }}":          false,
		"{{ .Vars.Zone }} {{ join .Pool.Members `,` | upper }} {{ secret `a` }}": false,
		"{{ .Vars.a | trim }}":                            true,
		"{{ define `a` }}{{ len (list 1) }}{{ end }}":     true,
		"{{ with .Machine }}{{ .CPUs }}{{ end }}":         true,
		"{{ $m := .Machine }}{{ if $m.Zone }}{{ end }}":   true,
		"{{ range 2 }}{{ ($.Machine).Interface }}{{end}}": true,
	} {
		if got := tmpl.Newer(text); got != want {
			t.Errorf("Newer(%q) = %v, want %v", text, got, want)
		}
	}
}
