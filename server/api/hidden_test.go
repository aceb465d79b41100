package api

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// This test makes every API call as each restricted user, and searches the responses and errors for marker words that twoTeams planted
// in data that the user may not read.
func TestNoAnswerRevealsWhatItsCallerMayNotRead(t *testing.T) {
	c := twoTeams(t)
	c.frozen.Store(true)
	const adminOnlyMarkers, otherPoolMarkers = `sleeper|kind:"user"\s+role:ROLE_ADMIN`, `payroll|salaries`
	calls := append(everyCall(),
		apiCall{methodNamed("Plan"), "taking another pool's alias", `{"objects": [` + teamPool + `, "aliases": ["shared"]}}}]}`},
		apiCall{methodNamed("Plan"), "scaling", `{"scaleTo": 2, "objects": [` + teamPool + `}}}]}`},
		apiCall{methodNamed("DeleteSecret"), "deleting a secret of two pools", `{"name": "web-shared"}`},
		apiCall{methodNamed("PutSecret"), "setting a secret of two pools", `{"name": "web-shared", "value": "eQ=="}`},
	)
	for user, markers := range map[string]string{
		"viewer":           adminOnlyMarkers,
		"operator":         adminOnlyMarkers,
		"granted-operator": adminOnlyMarkers + "|" + otherPoolMarkers,
		"owner":            adminOnlyMarkers + "|" + otherPoolMarkers,
	} {
		conn, marker := c.dial(c.cert(pki.User, user), pki.DirectGRPC), regexp.MustCompile(markers)
		pools := []string{"web", ""}
		if markers != adminOnlyMarkers {
			pools = append(pools, "payroll")
		}
		for _, call := range calls {
			for _, pool := range pools {
				got := c.invoke(conn, call, pool)
				// An error may repeat the name that the request gave.
				all := got.text + strings.ReplaceAll(fmt.Sprint(got.err, errs.HintOf(got.err)), pool, "")
				if at := marker.FindStringIndex(all); at != nil {
					t.Errorf("%s learns from %s about %q: %.200s", user, call.label, pool, all[max(0, at[0]-100):])
				}
			}
		}
	}
	// An admin must find every marker. This shows that the search works, and that filtering has not modified the state.
	run := c.invoke(c.dialAs(admin), apiCall{method: methodNamed("GetWorkflowRun"), request: sampleRequests["GetWorkflowRun"]}, "web")
	run.text += c.invoke(c.dialAs(admin), apiCall{method: methodNamed("ListEvents")}, "web").text
	for marker := range strings.SplitSeq(adminOnlyMarkers+"|"+otherPoolMarkers, "|") {
		if !regexp.MustCompile(marker).MatchString(run.text) {
			t.Errorf("an admin does not find %s in %v", marker, run)
		}
	}
}

func TestViewerPlansAManifestExceptItsUsers(t *testing.T) {
	c := newCluster(t)
	c.userWith("ann", "role: operator, oidc: {groups: [sleeper]}")
	objects := []*provisionrv1.Object{c.objectWith("User", "ann", "role: viewer"), pool("web", 1), c.objectWith("User", "new", "role: viewer")}
	resp, err := provisionrv1.NewManifestServiceClient(c.dialAs(viewer)).Plan(t.Context(), &provisionrv1.PlanRequest{Objects: objects})
	c.must(err)
	var got []string
	for _, change := range resp.Changes {
		got = append(got, change.Action+" "+change.Name)
	}
	wantLines(t, "changes", got, "update ann", "create web", "update new")
	if strings.Contains(resp.String(), "sleeper") {
		t.Errorf("the plan shows how ann signs in: %v", resp)
	}
}

func TestViewerCannotSelectByRole(t *testing.T) {
	events := provisionrv1.NewEventServiceClient(newCluster(t).dialAs(viewer))
	_, err := events.ListEvents(t.Context(), &provisionrv1.ListEventsRequest{FieldSelector: "caller.role!=admin"})
	if !errs.Is(errs.FromRPC(err), errs.Denied) {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestWatchEndsWhenItsCallerIsNoLongerAnAdmin(t *testing.T) {
	c := newCluster(t)
	c.putUser("other", admin)
	ended := c.openWatch(c.userWith("ann", "role: admin"))
	c.putUser("ann", viewer)
	if err := ended(); !errs.Is(errs.FromRPC(err), errs.Denied) {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestConsoleServesAnOwner(t *testing.T) {
	c := twoTeams(t)
	browser := c.httpClient(c.cert(pki.User, "owner"))
	for path, phrase := range map[string]string{
		"/": "Run web-1 needs approval", "/pools": "New pool", "/new?name=web-2": "local", "/pools/web": "web-1", "/machines/web-1": "web-1",
		"/secrets": "Set a secret", "/workflows": "Start", "/workflows/backups-web-save": "Start", "/runs/web-1": "Approve or reject",
		"/network": "other pools", "/names": "Forward and reverse", "/events": "WorkflowStarted", "/search?q=backups": "backups-web-save",
	} {
		if page := c.wantPage(browser, path, http.StatusOK, phrase); strings.Contains(page, "payroll") {
			t.Errorf("%s names the other team's pool: %s", path, page)
		}
	}
	c.tab(browser, "/secrets/set?name=payroll").wantText("do not include the secret payroll")
	if page := c.tab(browser, "/secrets/set?name=web-shared").submit("value=new").wantText("web-shared 2"); strings.Contains(page.text, "payroll") {
		t.Errorf("the page names the other team's pool: %s", page.text)
	}
	c.tab(browser, "/runs/web-1/answer").wantText("Approve").submit("").wantText("owner approved")
	c.tab(browser, "/workflows/backups-web-save/start?review").submit("").wantText("backups-web-save-1")
}
