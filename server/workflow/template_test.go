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

// A workflow written for release 0.2.0 inserts values into JSON without escaping them. A value that would inject a field is rejected
// when the run starts, while a harmless list still works.
func TestOldMeaningStopsARunBeforeAValueAddsFields(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.serve(func(out http.ResponseWriter, r *http.Request) { _, _ = io.Copy(out, r.Body) })
		w.installWorkflow("flow", `writtenFor: 0.2.0, parameters: [{name: v}],
			steps: [{name: a, call: {url: "https://hooks.example", body: '{"ids": [{{ .Params.v }}]}'}}]`)
		// The error mentions the template function asIs, with which an author can allow such a value.
		w.wantContains(fmt.Sprint(w.startWorkflow("flow", map[string]string{"v": `1], "more": [2`})), "| asIs")
		w.must(w.startWorkflow("flow", map[string]string{"v": "1,2,3"}))
		w.wantContains(w.waitForRun(runstate.Succeeded, "").GetSteps()[0].GetOutput(), "[1,2,3]")
	})
}
