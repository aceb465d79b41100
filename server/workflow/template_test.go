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

func TestCallEscapesItsBodyForItsType(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.serve(func(out http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			fmt.Fprintf(out, "%s %s", r.Header.Get("Content-Type"), body)
		})
		w.launch(`{name: a, tell: 'x"&'}`, `{name: b, call: {url: "https://hooks.example", body: '["{{ output "a" }}"]'}}`,
			`{name: c, call: {url: "https://hooks.example", body: 'v={{ output "a" }}',
			  headers: {content-type: application/x-www-form-urlencoded}}}`)
		steps := w.reaches(runstate.Succeeded, "").GetSteps()
		w.contains(steps[1].GetOutput(), `application/json ["x\"&"]`)
		w.contains(steps[2].GetOutput(), "urlencoded v=x%22%26")
	})
}

func TestValueThatLooksLikeAnOptionIsWarnedOf(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.install("flow", `parameters: [{name: v}], steps: [`+onWeb(`steps: [{run: [a, "{{ .Params.v }}"]},
			{run: [b, --, "{{ .Params.v }}"]}, {run: [c, "{{ if .Params.v }}-f{{ end }}"]}]`)+`]`)
		w.must(w.start("flow", map[string]string{"v": "--version"}))
		got := state.CurrentStep(w.reaches(runstate.Succeeded, "")).GetWarnings()
		if len(got) != 1 || !strings.Contains(got[0], "so a may take it for an option") {
			t.Errorf("got the warnings %q, want one about the program a", got)
		}
		w.ran("web-1 a --version", "web-1 b -- --version", "web-1 c -f")
	})
}

func TestOldMeaningStopsARunBeforeAValueAddsFields(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.serve(func(out http.ResponseWriter, r *http.Request) { _, _ = io.Copy(out, r.Body) })
		w.install("flow", `writtenFor: 0.2.0, parameters: [{name: v}],
			steps: [{name: a, call: {url: "https://hooks.example", body: '{"ids": [{{ .Params.v }}]}'}}]`)
		w.contains(fmt.Sprint(w.start("flow", map[string]string{"v": `1], "more": [2`})), "| asIs")
		w.must(w.start("flow", map[string]string{"v": "1,2,3"}))
		w.contains(w.reaches(runstate.Succeeded, "").GetSteps()[0].GetOutput(), "[1,2,3]")
	})
}
