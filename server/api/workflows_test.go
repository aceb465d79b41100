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

const patching = `{"objects": [{"workflow": {"metadata": {"name": "patch"}, "spec": {"steps": [
	{"name": "patch", "machines": {"pool": "web", "waves": ["1"], "steps": [{"run": ["true"]}]}}, {"name": "ask", "approve": {"notStarter": true}}]}}}]}`

// Safeguard: A dry run shows what a workflow would run.
func TestWorkflowsOverREST(t *testing.T) {
	c := newCluster(t)
	c.user("ops", operator)
	c.user("other", operator)
	c.commit(pool("web", 2))
	c.running("web", 1)
	c.running("web", 2)
	client := c.web(c.cert(pki.User, "ops"))
	if code, data := c.request(client, http.MethodPost, "/v1/apply", patching); code != http.StatusOK {
		t.Fatalf("%d: %s", code, data)
	}
	run := func(body string) *provisionrv1.RunWorkflowResponse {
		t.Helper()
		code, data := c.request(client, http.MethodPost, "/v1/workflows/patch:run", body)
		if code != http.StatusOK {
			t.Fatalf("%d: %s", code, data)
		}
		answer := &provisionrv1.RunWorkflowResponse{}
		c.decode(data, answer)
		return answer
	}
	if dry := run(`{"dryRun": true}`); len(dry.GetSteps()) != 2 || dry.GetSteps()[0] != "patch: true, in 2 waves: web-1 | web-2" {
		t.Errorf("a dry run says %q", dry.GetSteps())
	}
	first, second := run(`{"key": "job 7"}`), run(`{"key": "job 7"}`)
	if !first.GetStarted() || second.GetStarted() || first.GetRun().GetMetadata().GetName() != "patch-1" || second.GetRun().GetMetadata().GetName() != "patch-1" {
		t.Errorf("one key started %v and %v", first, second)
	}
	const alert = `{"status": "firing", "dryRun": true}`
	if _, data := c.request(client, http.MethodPost, "/v1/workflows/patch:webhook", alert); !strings.Contains(string(data), `"patch-2"`) {
		t.Errorf("a webhook must ignore its body: %s", data)
	}
	if _, data := c.request(client, http.MethodGet, "/v1/workflow-runs", ""); strings.Count(string(data), "a webhook of ops") != 1 {
		t.Errorf("only the run of the webhook must have it as its cause: %s", data)
	}
	if _, data := c.request(client, http.MethodPost, "/v1/workflows/patch-1:steer", `{"action": "suspend"}`); !strings.Contains(string(data), "is a run") {
		t.Errorf("suspending a run: %s", data)
	}
	if _, data := c.request(client, http.MethodPost, "/v1/workflows/patch:webhook?parameters[colour]=red", alert); !strings.Contains(string(data), "no parameter") {
		t.Errorf("a webhook must read parameters from its query: %s", data)
	}
	if code, _ := c.request(client, http.MethodPost, "/v1/workflow-runs/patch-1:answer", `{"approve": true}`); code != http.StatusConflict {
		t.Errorf("an answer to nothing: %d", code)
	}
	if code, data := c.request(client, http.MethodPost, "/v1/workflow-runs/patch-1:steer", `{"action": "cancel"}`); code != http.StatusOK || !strings.Contains(string(data), "cancelled by ops") {
		t.Errorf("%d: %s", code, data)
	}
}

func TestViewersDoNotSeeTheOutputOfRuns(t *testing.T) {
	c := newCluster(t)
	c.user("ops", operator)
	c.user("other", operator)
	c.user("reader", provisionrv1.Role_ROLE_VIEWER)
	c.commit(pool("web", 0))
	ops := c.web(c.cert(pki.User, "ops"))
	c.request(ops, http.MethodPost, "/v1/apply", patching)
	c.request(ops, http.MethodPost, "/v1/workflows/patch:run", "{}")
	c.do(&raftlogv1.Command{Kind: &raftlogv1.Command_AdvanceRun{AdvanceRun: &raftlogv1.AdvanceRun{
		Run: "patch-1", Revision: 1, Begins: true, Step: &provisionrv1.StepRun{Output: "confidential"},
	}}})
	for user, sees := range map[string]bool{"other": true, "reader": false} {
		code, data := c.request(c.web(c.cert(pki.User, user)), http.MethodGet, "/v1/workflow-runs/patch-1", "")
		if code != http.StatusOK || strings.Contains(string(data), "confidential") != sees {
			t.Errorf("%s got %d: %s", user, code, data)
		}
	}
}

func TestOperatorsGiveWorkflowsNoHigherRole(t *testing.T) {
	c := newCluster(t)
	c.user("ops", operator)
	body := strings.Replace(patching, `"spec": {`, `"spec": {"role": "ROLE_ADMIN", `, 1)
	if code, _ := c.request(c.web(c.cert(pki.User, "ops")), http.MethodPost, "/v1/apply", body); code != http.StatusForbidden {
		t.Errorf("answered %d", code)
	}
}

func TestNodes(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 1))
	c.running("web", 1)
	name := "rundeck"
	secret, sum := auth.NewToken(name)
	c.user("reader", provisionrv1.Role_ROLE_VIEWER)
	c.commit(&provisionrv1.Object{Kind: &provisionrv1.Object_Token{Token: &provisionrv1.Token{
		Metadata: &provisionrv1.Metadata{Name: name}, User: "reader", Role: provisionrv1.Role_ROLE_VIEWER, SecretSha256: sum,
	}}})
	client := c.web(nil)
	get := func(query string, header ...string) (*http.Response, string) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.url+"/rundeck/nodes"+query, nil)
		c.ok(err)
		req.SetBasicAuth("rundeck", secret)
		for i := 0; i < len(header); i += 2 {
			req.Header.Set(header[i], header[i+1])
		}
		resp, err := client.Do(req)
		c.ok(err)
		defer resp.Body.Close()
		var b strings.Builder
		_, err = io.Copy(&b, resp.Body)
		c.ok(err)
		return resp, b.String()
	}
	resp, body := get("")
	if resp.StatusCode != http.StatusOK || resp.Header.Get("Content-Type") != "application/json" || !strings.Contains(body, `"web-1":{`) || !strings.Contains(body, `"nodename":"web-1"`) {
		t.Errorf("%s, %s", resp.Status, body)
	}
	if resp, _ := get("", "If-None-Match", resp.Header.Get("ETag")); resp.StatusCode != http.StatusNotModified {
		t.Error(resp.Status)
	}
	if _, body := get("?format=xml"); !strings.Contains(body, `name="web-1"`) || !strings.Contains(body, `<attribute name="provisionr:pool" value="web"></attribute>`) {
		t.Error(body)
	}
	if resp, _ := get("?pool=none"); resp.StatusCode != http.StatusNotFound {
		t.Error(resp.Status)
	}
	// Rundeck keeps the nodes that it has only where the answer is an error.
	c.behind = errs.New(errs.Unavailable, "no leader is known")
	if resp, _ := get(""); resp.StatusCode != http.StatusServiceUnavailable {
		t.Error(resp.Status)
	}
}
