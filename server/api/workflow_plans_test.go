package api

import (
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

func TestDryRunPlansEachStepAfterTheEarlierOnes(t *testing.T) {
	c := newCluster(t)
	c.putUser("ops", operator)
	c.commit(pool("web", 1))
	ops := c.httpClient(c.cert(pki.User, "ops"))
	c.request(ops, http.MethodPost, "/v1/apply", `{"objects": [{"workflow": {"metadata": {"name": "surge"}, "spec": {"steps": [
		{"name": "up", "scale": {"pool": "web", "size": "3"}}, {"name": "down", "scale": {"pool": "web", "size": "1"}}]}}}]}`)
	_, data := c.request(ops, http.MethodPost, "/v1/workflows/surge:run", `{"dryRun": true}`)
	answer := &provisionrv1.RunWorkflowResponse{}
	c.decode(data, answer)
	if len(answer.GetPlan()) != 2 || len(answer.GetPlan()[1].GetChanges()) != 1 {
		t.Fatalf("got %s, want two steps with a change each", data)
	}
	down := answer.GetPlan()[1]
	if fields := down.GetChanges()[0].GetFields(); len(fields) != 1 || fields[0].GetBefore() != "3" || fields[0].GetAfter() != "1" {
		t.Errorf("got %v, want the size to go from 3 to 1", fields)
	}
	if got, want := down.GetUser(), "user ops, with the role operator"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Safeguard: The plan in a request for approval is shown neither to viewers nor in the list of runs.
func TestViewersDoNotSeePlans(t *testing.T) {
	c := newCluster(t)
	c.putUser("ops", operator)
	c.putUser("other", operator)
	c.putUser("reader", provisionrv1.Role_ROLE_VIEWER)
	c.commit(pool("web", 0))
	ops := c.httpClient(c.cert(pki.User, "ops"))
	c.request(ops, http.MethodPost, "/v1/apply", patchWorkflowJSON)
	c.request(ops, http.MethodPost, "/v1/workflows/patch:run", "{}")
	step := &provisionrv1.StepRun{Gate: &provisionrv1.Gate{Plan: []*provisionrv1.StepPlan{{Summary: "confidential"}}}}
	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_AdvanceRun{
		AdvanceRun: &raftlogv1.AdvanceRun{Run: "patch-1", Revision: 1, Begins: true, Step: step},
	}})
	for _, test := range []struct {
		user, path string
		sees       bool
	}{{"reader", "/patch-1", false}, {"other", "", false}, {"other", "/patch-1", true}} {
		code, data := c.request(c.httpClient(c.cert(pki.User, test.user)), http.MethodGet, "/v1/workflow-runs"+test.path, "")
		if code != http.StatusOK || strings.Contains(string(data), "confidential") != test.sees {
			t.Errorf("%s at %q: got %d %s, want 200 with the plan visible: %t", test.user, test.path, code, data, test.sees)
		}
	}
}

func TestApplyStepHasTheDefaultsOfApply(t *testing.T) {
	c := newCluster(t)
	c.putUser("ops", operator)
	ops := c.httpClient(c.cert(pki.User, "ops"))
	const spec = `"metadata": {"name": "web"}, "spec": {"size": 0, "os": {"distribution": "debian", "release": "12"}}`
	manifest := strconv.Quote(`{"apiVersion": "provisionr/v1", "kind": "Pool", ` + spec + `}`)
	c.request(ops, http.MethodPost, "/v1/apply", `{"objects": [{"pool": {`+spec+`}},
		{"workflow": {"metadata": {"name": "same"}, "spec": {"steps": [{"name": "apply", "apply": `+manifest+`}]}}}]}`)
	_, data := c.request(ops, http.MethodPost, "/v1/workflows/same:run", `{"dryRun": true}`)
	if !strings.Contains(string(data), `"none"`) {
		t.Errorf("got %s, want no change", data)
	}
}
