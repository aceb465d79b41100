package tmpl_test

import (
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/tmpl"
)

// Newer must detect the functions and .Machine fields that release 0.2.0 lacks, wherever they occur in a valid template.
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
