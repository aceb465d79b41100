package api

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
)

const (
	permissionsPage = "../../docs/reference/permissions.md"
	permissionsHead = "| Call | Viewer | Operator | Admin | Granted viewer | Granted operator | Owner | Deleted user |\n" +
		"|---|---|---|---|---|---|---|---|\n"
)

// refused reports whether a call was denied, or its object was said not to exist although an admin finds it.
func (r callResult) refused(adminResult callResult) bool {
	hidden := errs.Is(r.err, errs.NotFound) && !errs.Is(adminResult.err, errs.NotFound)
	return hidden || errs.Is(r.err, errs.Denied) || errs.Is(r.err, errs.Unauthenticated)
}

// permission returns a caller's cell in the table of permissions. adminResults are an admin's results of the same call for the pools
// web and payroll.
//
// The cell is "yes" or "no". If the caller has only a grant on web, it can also be "own" (the call works only for web) or "empty"
// (the call succeeds, but its response omits both pools).
func (c *cluster) permission(conn *grpc.ClientConn, call apiCall, adminResults [2]callResult, onlyGrant bool) string {
	adminWeb, adminPayroll := adminResults[0], adminResults[1]
	own := c.invoke(conn, call, "web")
	if own.err != nil && strings.HasPrefix(own.err.Error(), "cannot accept request") {
		c.t.Errorf("%s does not reach its handler, so add a valid request to sampleRequests: %v", call.label, own.err)
	}
	if !onlyGrant {
		if own.refused(adminWeb) {
			return "no"
		}
		return "yes"
	}
	other := c.invoke(conn, call, "payroll")
	hidesPool := func(r, adminResult callResult, pool string) bool {
		filteredOut := r.err == nil && strings.Contains(adminResult.text, pool) && !strings.Contains(r.text, pool)
		return r.refused(adminResult) || filteredOut
	}
	switch {
	case !hidesPool(other, adminPayroll, "payroll"):
		return "yes"
	case own.refused(adminWeb):
		return "no"
	case hidesPool(own, adminWeb, "web"):
		return "empty"
	}
	return "own"
}

// This test makes every API call as each kind of user, and compares the outcomes with the table in the manual.
func TestPermissionsPageShowsEveryCall(t *testing.T) {
	c := twoTeams(t)
	conns := map[string]*grpc.ClientConn{"deleted": c.dial(c.userWith("deleted", "role: admin"), pki.DirectGRPC)}
	c.mustDo(deleteObject("users", "deleted"))
	for name := range teamUsers {
		conns[name] = c.dial(c.cert(pki.User, name), pki.DirectGRPC)
	}
	c.frozen.Store(true)
	table, service := permissionsHead, ""
	for _, call := range everyCall() {
		if name := string(call.method.Parent().Name()); name != service {
			table, service = table+"| **"+name+"** | | | | | | | |\n", name
		}
		adminResults := [2]callResult{c.invoke(conns["admin"], call, "web"), c.invoke(conns["admin"], call, "payroll")}
		cell := func(user string) string {
			return c.permission(conns[user], call, adminResults, strings.HasPrefix(teamUsers[user], "grants"))
		}
		if adminResults[0].refused(adminResults[0]) {
			t.Errorf("%s refuses an admin: %v", call.label, adminResults[0].err)
		}
		table += fmt.Sprintf("| %s | %s | %s | yes | %s | %s | %s | %s |\n", call.label,
			cell("viewer"), cell("operator"), cell("granted-viewer"), cell("granted-operator"), cell("owner"), cell("deleted"))
	}
	page, err := os.ReadFile(permissionsPage)
	c.must(err)
	introduction, _, _ := strings.Cut(string(page), "| Call |")
	if *updatePlans {
		c.must(os.WriteFile(permissionsPage, []byte(introduction+table), 0o644))
	} else if diff := cmp.Diff(string(page), introduction+table); diff != "" {
		t.Errorf("the API differs from %s; if that is intended, run this test with -update (-page +API):\n%s", permissionsPage, diff)
	}
}
