//go:build machine && long

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/client"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// waitingClients apply a pool's spec, wait, and return the verdict as their users would read it.
var waitingClients = map[string]func(w *waitTrial, spec string) string{
	"cli":      (*waitTrial).withCLI,
	"rest":     (*waitTrial).withREST,
	"workflow": (*waitTrial).withWorkflow,
	"tofu":     (*waitTrial).withOpenTofu,
	"go":       (*waitTrial).withGo,
	"console":  (*waitTrial).withConsole,
}

// waitTools are the connections and programs that all trials share.
type waitTools struct {
	grpc                 *client.Client
	https                *http.Client
	console              *browser
	tofuProgram, plugins string
}

func newWaitTools(t *testing.T, d *dev) *waitTools {
	api, err := client.Connect(client.Config{Servers: []string{d.api(1)}, CA: read(t, d.context().CAFile), Certificate: d.admin()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { api.Close() })
	return &waitTools{
		grpc: api, https: &http.Client{Transport: &http.Transport{TLSClientConfig: d.tls(d.admin())}}, console: d.signIn("console"),
		tofuProgram: condaForge(t, "tofu", openTofuPackage), plugins: buildTofuProvider(t),
	}
}

// verdictIn returns the verdict that a client's last words name, or else those words.
func verdictIn(succeeded bool, text string) string {
	if succeeded {
		return "reached"
	}
	words := strings.ReplaceAll(strings.Join(strings.Fields(text), " "), "took longer than", "timed out")
	for _, verdict := range []string{"timed out", "rolled back", "superseded", "halted", "deleted"} {
		if strings.Contains(words, verdict) {
			return verdict
		}
	}
	return text
}

func (w *waitTrial) withCLI(spec string) string {
	out, err := w.try("apply", "--yes", "--timeout", w.timeout.String(), "-f", w.write(w.pool+".yaml", w.manifestOf(spec)))
	w.t.Log(out, err)
	if strings.Contains(out, "pool "+w.pool+" is ready:") != (err == nil) {
		w.t.Error("the last line disagrees with the exit code")
	}
	return verdictIn(err == nil, fmt.Sprint(err))
}

func (w *waitTrial) withREST(spec string) string {
	address := fmt.Sprintf("https://%s/v1/apply?wait=%s", w.api(1), w.timeout)
	resp, err := w.https.Post(address, "application/yaml", strings.NewReader(w.manifestOf(spec)))
	w.ok(err)
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusGatewayTimeout {
		return "timed out"
	}
	body, err := io.ReadAll(resp.Body)
	w.ok(err)
	return verdictIn(resp.StatusCode == http.StatusOK, string(body))
}

func (w *waitTrial) withWorkflow(spec string) string {
	const workflow = "apiVersion: provisionr/v1\nkind: Workflow\nmetadata: {name: %s}\nspec: {steps: [{name: change, timeout: %s, apply: %q}]}\n"
	w.pv("apply", "--yes", "-f", w.write(w.pool+".yaml", fmt.Sprintf(workflow, w.pool, w.timeout, w.manifestOf(spec))))
	code, out := w.code("workflow", "run", w.pool, "--follow")
	return verdictIn(code == 0, out)
}

func (w *waitTrial) withOpenTofu(spec string) string {
	const config = `{
  "terraform": {"required_providers": {"provisionr": {"source": "provisionr.internal/provisionr/provisionr"}}},
  "import": [{"to": "provisionr_pool.p", "id": %[1]q}],
  "resource": {"provisionr_pool": {"p": {"name": %[1]q, "wait": %[2]q, "spec": %[3]s}}}}`
	dir, snakeCase := w.t.TempDir(), strings.ToLower(regexp.MustCompile(`[A-Z]`).ReplaceAllString(spec, "_$0"))
	w.ok(os.WriteFile(filepath.Join(dir, "main.tf.json"), fmt.Appendf(nil, config, w.pool, w.timeout, snakeCase), 0o600))
	f := &tofu{dev: w.dev, program: w.tofuProgram}
	if out, err := f.commandIn(dir, "init -plugin-dir "+w.plugins).CombinedOutput(); err != nil {
		w.t.Fatalf("init: %v\n%s", err, out)
	}
	out, err := f.commandIn(dir, applyChanges).CombinedOutput()
	_, failure, _ := strings.Cut(string(out), "Error:")
	return verdictIn(err == nil, failure)
}

func (w *waitTrial) withGo(spec string) string {
	req := &provisionrv1.WaitRequest{Pool: w.pool, Generation: w.applySpec(spec), Timeout: durationpb.New(w.timeout)}
	verdict, err := w.grpc.Wait(w.t.Context(), req)
	w.ok(err)
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(verdict.GetResult().String(), "WAIT_RESULT_"), "_", " "))
}

// withConsole reloads the page to which the console leads after an apply.
func (w *waitTrial) withConsole(spec string) string {
	w.applySpec(spec)
	ending := regexp.MustCompile(`(?s)id="ending".*?(rolled back|superseded)`)
	badge := regexp.MustCompile(`Generation \d+</h2><span class="badge[^>]*>(\w+)`)
	for reload, timeout := time.Tick(500*time.Millisecond), time.After(w.timeout); ; {
		page := w.console.get("/pools/" + w.pool + "/rollout")
		switch ended, state := ending.FindStringSubmatch(page), badge.FindStringSubmatch(page); {
		case strings.Contains(page, "is being deleted"), strings.Contains(page, "cannot find pool"):
			return "deleted"
		case ended != nil:
			return ended[1]
		case strings.Contains(page, `id="enough"`):
			return "reached"
		case state == nil:
			return page
		case state[1] == "done", state[1] == "halted":
			return verdictIn(state[1] == "done", state[1])
		}
		select {
		case <-reload:
		case <-timeout:
			return "timed out"
		}
	}
}
