package spec_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/internal/manifest/spec"
)

const templatedPool = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: a}
spec:
  os: {distribution: debian, release: "12"}
`

// Template syntax that will not be rendered gets a warning, of which the test compares the position, the text and the first 16
// characters of the hint. Docker's own {{ }} gets none, and pool b does not repeat the warnings that it inherits.
func TestTextThatIsNotRenderedIsWarnedOf(t *testing.T) {
	const manifest = templatedPool + `  services:
    - name: hello
      content: |
        [Service]
        Environment=PORT={{ .Vars.port }}
        ExecStart=/bin/docker ps --format '{{.ID}} {{.Config.Pool}}'
  checks:
    - {name: up, command: [ping, "{{ .Machine.Address }}"]}
    - {name: ps, command: [docker, ps, "--format={{.ID}} {{.Config.Pool}}"]}
  files:
    - {path: /etc/a, content: '{{ secret "a" }}'}
    - {path: /etc/b, template: "{% if a %}{{ .Machine.Name }}{% endif %}"}
    - {path: /etc/c, template: "{{ .Machine.Name }}"}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: b}
spec: {extends: a}
`
	var got []string
	warn := func(p spec.Problem) {
		got = append(got, p.String()[:strings.Index(p.String(), " is not")]+": "+p.Hint[:16])
	}
	if _, err := spec.ParseAll([]spec.Source{{Name: "a.yaml", Data: []byte(manifest)}}, spec.Options{Warn: warn}); err != nil {
		t.Fatal(err)
	}
	want := []string{
		`a.yaml:10:9: spec.services[0].content: {{ .Vars.port }}: add render: true`,
		`a.yaml:13:34: spec.checks[0].command[1]: {{ .Machine.Address }}: this field canno`,
		`a.yaml:16:31: spec.files[0].content: {{ secret "a" }}: write template i`,
		`a.yaml:17:32: spec.files[1].template: {% if a %}: templates are Go`,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("warnings (-want +got):\n%s", diff)
	}
}

func TestVariablesAndJinjaAreExplained(t *testing.T) {
	for fields, want := range map[string]string{
		`structuredVariables: {a: "["}`:                          "is not JSON",
		"variables: {a: b}\n  structuredVariables: {a: \"[]\"}":  `["a"]`,
		`files: [{path: /etc/a, template: "{{ listen_port }}"}]`: "not Jinja's",
	} {
		if _, err := spec.Parse("a.yaml", []byte(templatedPool+"  "+fields)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", fields, err, want)
		}
	}
}
