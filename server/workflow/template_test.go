package workflow

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/server/state"
)

// Step a outputs x"&. Step b must escape it as JSON, the default, and step c as form data. The fake server echoes each request.
func TestCallEscapesItsBodyForItsType(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.serve(func(out http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			fmt.Fprintf(out, "%s %s", r.Header.Get("Content-Type"), body)
		})
		w.startWorkflowWithSteps(`{name: a, tell: 'x"&'}`, `{name: b, call: {url: "https://hooks.example", body: '["{{ output "a" }}"]'}}`,
			`{name: c, call: {url: "https://hooks.example", body: 'v={{ output "a" }}',
			  headers: {content-type: application/x-www-form-urlencoded}}}`)
		steps := w.waitForRun(runstate.Succeeded, "").GetSteps()
		w.wantContains(steps[1].GetOutput(), `application/json ["x\"&"]`)
		w.wantContains(steps[2].GetOutput(), "urlencoded v=x%22%26")
	})
}

// Only program a might mistake the parameter for an option: b gets it after "--", and the dash for c was written by the author.
func TestValueThatLooksLikeAnOptionIsWarnedOf(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.installWorkflow("flow", `parameters: [{name: v}], steps: [`+stepOnWeb(`steps: [{run: [a, "{{ .Params.v }}"]},
			{run: [b, --, "{{ .Params.v }}"]}, {run: [c, "{{ if .Params.v }}-f{{ end }}"]}]`)+`]`)
		w.must(w.startWorkflow("flow", map[string]string{"v": "--version"}))
		got := state.CurrentStep(w.waitForRun(runstate.Succeeded, "")).GetWarnings()
		if len(got) != 1 || !strings.Contains(got[0], "so a may take it for an option") {
			t.Errorf("got the warnings %q, want one about the program a", got)
		}
		w.wantCommands("web-1 a --version", "web-1 b -- --version", "web-1 c -f")
	})
}
