//go:build machine

package clients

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
	"github.com/provisionr/provisionr/e2e/harness"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// waitingClients are the clients that TestClientsAgree compares. Each function applies a pool's spec, waits for the rollout, and
// returns the outcome that the client shows its user, such as "reached" or "halted".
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
	console              *harness.ConsoleSession
	tofuProgram, plugins string
}

func newWaitTools(t *testing.T, d *harness.Cluster) *waitTools {
	api, err := client.Connect(client.Config{Servers: []string{d.APIAddress(1)},
		CA: harness.ReadFile(t, d.AdminContext().CAFile), Certificate: d.AdminCertificate()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { api.Close() })
	return &waitTools{
		grpc: api, https: &http.Client{Transport: &http.Transport{TLSClientConfig: d.TLSConfig(d.AdminCertificate())}}, console: d.SignIn("console"),
		tofuProgram: harness.FindOrInstall(t, "tofu", openTofuPackage), plugins: buildTofuProvider(t),
	}
}

// parseOutcome returns "reached" if a client succeeded, and otherwise the outcome that its error text names. It returns the text itself
// if it recognises no outcome.
func parseOutcome(succeeded bool, text string) string {
	if succeeded {
		return "reached"
	}
	normalized := strings.ReplaceAll(strings.Join(strings.Fields(text), " "), "took longer than", "timed out")
	for _, outcome := range []string{"timed out", "rolled back", "superseded", "halted", "deleted"} {
		if strings.Contains(normalized, outcome) {
			return outcome
		}
	}
	return text
}

func (w *waitTrial) withCLI(spec string) string {
	out, err := w.TryCLI("apply", "--yes", "--timeout", w.timeout.String(), "-f", w.WriteFile(w.pool+".yaml", w.manifestOf(spec)))
	w.T.Log(out, err)
	if strings.Contains(out, "pool "+w.pool+" is ready:") != (err == nil) {
		w.T.Error("the last line disagrees with the exit code")
	}
	return parseOutcome(err == nil, fmt.Sprint(err))
}

func (w *waitTrial) withREST(spec string) string {
	address := fmt.Sprintf("https://%s/v1/apply?wait=%s", w.APIAddress(1), w.timeout)
	resp, err := w.https.Post(address, "application/yaml", strings.NewReader(w.manifestOf(spec)))
	w.must(err)
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusGatewayTimeout {
		return "timed out"
	}
	body, err := io.ReadAll(resp.Body)
	w.must(err)
	return parseOutcome(resp.StatusCode == http.StatusOK, string(body))
}

func (w *waitTrial) withWorkflow(spec string) string {
	const workflow = "apiVersion: provisionr/v1\nkind: Workflow\nmetadata: {name: %s}\nspec: {steps: [{name: change, timeout: %s, apply: %q}]}\n"
	w.CLI("apply", "--yes", "-f", w.WriteFile(w.pool+".yaml", fmt.Sprintf(workflow, w.pool, w.timeout, w.manifestOf(spec))))
	code, out := w.CLIExitCode("workflow", "run", w.pool, "--follow")
	return parseOutcome(code == 0, out)
}

func (w *waitTrial) withOpenTofu(spec string) string {
	const config = `{
  "terraform": {"required_providers": {"provisionr": {"source": "provisionr.internal/provisionr/provisionr"}}},
  "import": [{"to": "provisionr_pool.p", "id": %[1]q}],
  "resource": {"provisionr_pool": {"p": {"name": %[1]q, "wait": %[2]q, "spec": %[3]s}}}}`
	dir := w.T.TempDir()
	snakeCase := strings.ToLower(regexp.MustCompile(`[A-Z]`).ReplaceAllString(spec, "_$0"))
	w.must(os.WriteFile(filepath.Join(dir, "main.tf.json"), fmt.Appendf(nil, config, w.pool, w.timeout, snakeCase), 0o600))
	f := &tofu{Cluster: w.Cluster, program: w.tofuProgram}
	if out, err := f.commandIn(dir, "init -plugin-dir "+w.plugins).CombinedOutput(); err != nil {
		w.T.Fatalf("init: %v\n%s", err, out)
	}
	out, err := f.commandIn(dir, applyChanges).CombinedOutput()
	_, failure, _ := strings.Cut(string(out), "Error:")
	return parseOutcome(err == nil, failure)
}

func (w *waitTrial) withGo(spec string) string {
	req := &provisionrv1.WaitRequest{Pool: w.pool, Generation: w.applySpec(spec), Timeout: durationpb.New(w.timeout)}
	verdict, err := w.grpc.Wait(w.T.Context(), req)
	w.must(err)
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(verdict.GetResult().String(), "WAIT_RESULT_"), "_", " "))
}

// withConsole applies the spec through the API, then polls the rollout page, which the console shows after an apply.
func (w *waitTrial) withConsole(spec string) string {
	w.applySpec(spec)
	ending := regexp.MustCompile(`(?s)id="ending".*?(rolled back|superseded)`)
	badge := regexp.MustCompile(`Generation \d+</h2><span class="badge[^>]*>(\w+)`)
	for reload, timeout := time.Tick(500*time.Millisecond), time.After(w.timeout); ; {
		page := w.console.Get("/pools/" + w.pool + "/rollout")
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
			return parseOutcome(state[1] == "done", state[1])
		}
		select {
		case <-reload:
		case <-timeout:
			return "timed out"
		}
	}
}
