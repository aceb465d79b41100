package api

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/access/auth"
)

const patchWorkflowJSON = `{"objects": [{"workflow": {"metadata": {"name": "patch"}, "spec": {"steps": [
	{"name": "patch", "machines": {"pool": "web", "waves": ["1"], "steps": [{"run": ["true"]}]}}, {"name": "ask", "approve": {"notStarter": true}}]}}}]}`

// Safeguard: A dry run shows what a workflow would run.
func TestWorkflowsOverREST(t *testing.T) {
	c := newCluster(t)
	c.putUser("ops", operator)
	c.putUser("other", operator)
	c.commit(pool("web", 2))
	c.addRunningMachine("web", 1)
	c.addRunningMachine("web", 2)
	client := c.httpClient(c.cert(pki.User, "ops"))
	if code, data := c.request(client, http.MethodPost, "/v1/apply", patchWorkflowJSON); code != http.StatusOK {
		t.Fatalf("apply: got %d %s, want 200", code, data)
	}
	run := func(body string) *provisionrv1.RunWorkflowResponse {
		t.Helper()
		code, data := c.request(client, http.MethodPost, "/v1/workflows/patch:run", body)
		if code != http.StatusOK {
			t.Fatalf("run: got %d %s, want 200", code, data)
		}
		answer := &provisionrv1.RunWorkflowResponse{}
		c.decode(data, answer)
		return answer
	}
	if dry := run(`{"dryRun": true}`); len(dry.GetSteps()) != 2 || dry.GetSteps()[0] != "patch: true, taking turns, in 2 waves: web-1 | web-2" {
		t.Errorf("dry run steps = %q, want two, the first with one wave per machine", dry.GetSteps())
	}
	first, second := run(`{"key": "job 7"}`), run(`{"key": "job 7"}`)
	sameRun := first.GetRun().GetMetadata().GetName() == "patch-1" && second.GetRun().GetMetadata().GetName() == "patch-1"
	if !first.GetStarted() || second.GetStarted() || !sameRun {
		t.Errorf("two requests with one key: got %v and %v, want patch-1 started only once", first, second)
	}
	const alert = `{"status": "firing", "dryRun": true}`
	if _, data := c.request(client, http.MethodPost, "/v1/workflows/patch:webhook", alert); !strings.Contains(string(data), `"patch-2"`) {
		t.Errorf("a webhook must ignore its body: %s", data)
	}
	if _, data := c.request(client, http.MethodGet, "/v1/workflow-runs", ""); strings.Count(string(data), "a webhook of ops") != 1 {
		t.Errorf("only the run of the webhook must have it as its cause: %s", data)
	}
	if _, data := c.request(client, http.MethodPost, "/v1/workflows/patch-1:steer", `{"action": "suspend"}`); !strings.Contains(string(data), "is a run") {
		t.Errorf("suspending a run: got %s, want an error that says it is a run", data)
	}
	if _, data := c.request(client, http.MethodPost, "/v1/workflows/patch:webhook?parameters[colour]=red", alert); !strings.Contains(string(data), "no parameter") {
		t.Errorf("a webhook must read parameters from its query: %s", data)
	}
	if code, _ := c.request(client, http.MethodPost, "/v1/workflow-runs/patch-1:answer", `{"approve": true}`); code != http.StatusConflict {
		t.Errorf("approving a run that is not waiting: got %d, want 409", code)
	}
	if code, data := c.request(client, http.MethodPost, "/v1/workflow-runs/patch-1:steer", `{"action": "cancel"}`); code != http.StatusOK || !strings.Contains(string(data), "cancelled by ops") {
		t.Errorf("cancel: got %d %s, want 200 and a run cancelled by ops", code, data)
	}
}

func TestViewersDoNotSeeTheOutputOfRuns(t *testing.T) {
	c := newCluster(t)
	c.putUser("ops", operator)
	c.putUser("other", operator)
	c.putUser("reader", provisionrv1.Role_ROLE_VIEWER)
	c.commit(pool("web", 0))
	ops := c.httpClient(c.cert(pki.User, "ops"))
	c.request(ops, http.MethodPost, "/v1/apply", patchWorkflowJSON)
	c.request(ops, http.MethodPost, "/v1/workflows/patch:run", "{}")
	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_AdvanceRun{AdvanceRun: &raftlogv1.AdvanceRun{
		Run: "patch-1", Revision: 1, Begins: true, Step: &provisionrv1.StepRun{Output: "confidential"},
	}}})
	for user, sees := range map[string]bool{"other": true, "reader": false} {
		code, data := c.request(c.httpClient(c.cert(pki.User, user)), http.MethodGet, "/v1/workflow-runs/patch-1", "")
		if code != http.StatusOK || strings.Contains(string(data), "confidential") != sees {
			t.Errorf("%s got %d: %s, want 200 with the output visible: %t", user, code, data, sees)
		}
	}
}

func TestOperatorCannotApplyAnAdminWorkflow(t *testing.T) {
	c := newCluster(t)
	c.putUser("ops", operator)
	body := strings.Replace(patchWorkflowJSON, `"spec": {`, `"spec": {"role": "ROLE_ADMIN", `, 1)
	if code, _ := c.request(c.httpClient(c.cert(pki.User, "ops")), http.MethodPost, "/v1/apply", body); code != http.StatusForbidden {
		t.Errorf("status = %d, want 403", code)
	}
}

func TestRundeckNodeList(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 1))
	c.addRunningMachine("web", 1)
	name := "rundeck"
	secret, sum := auth.NewToken(name)
	c.putUser("reader", provisionrv1.Role_ROLE_VIEWER)
	c.commit(&provisionrv1.Object{Kind: &provisionrv1.Object_Token{Token: &provisionrv1.Token{
		Metadata: &provisionrv1.Metadata{Name: name}, User: "reader", Role: provisionrv1.Role_ROLE_VIEWER, SecretSha256: sum,
	}}})
	client := c.httpClient(nil)
	get := func(query string, header ...string) (*http.Response, string) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.url+"/rundeck/nodes"+query, nil)
		c.must(err)
		req.SetBasicAuth("rundeck", secret)
		for i := 0; i < len(header); i += 2 {
			req.Header.Set(header[i], header[i+1])
		}
		resp, err := client.Do(req)
		c.must(err)
		defer resp.Body.Close()
		var b strings.Builder
		_, err = io.Copy(&b, resp.Body)
		c.must(err)
		return resp, b.String()
	}
	resp, body := get("")
	isJSON := resp.Header.Get("Content-Type") == "application/json"
	hasNode := strings.Contains(body, `"web-1":{`) && strings.Contains(body, `"nodename":"web-1"`)
	if resp.StatusCode != http.StatusOK || !isJSON || !hasNode {
		t.Errorf("got %s %s, want 200 and JSON with the node web-1", resp.Status, body)
	}
	if resp, _ := get("", "If-None-Match", resp.Header.Get("ETag")); resp.StatusCode != http.StatusNotModified {
		t.Errorf("matching ETag: got %s, want 304", resp.Status)
	}
	if _, body := get("?format=xml"); !strings.Contains(body, `name="web-1"`) || !strings.Contains(body, `<attribute name="provisionr:pool" value="web"></attribute>`) {
		t.Errorf("XML = %s, want the node web-1 with its pool", body)
	}
	if resp, _ := get("?pool=none"); resp.StatusCode != http.StatusNotFound {
		t.Errorf("unknown pool: got %s, want 404", resp.Status)
	}
	// Without a leader the response must be an error, because only then does Rundeck keep its cached nodes.
	c.syncErr = errs.New(errs.Unavailable, "no leader is known")
	if resp, _ := get(""); resp.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("without a leader: got %s, want 503", resp.Status)
	}
}
