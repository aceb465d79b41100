package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// When many agents are upgraded, a failure gets its own line, while the successes are folded into one line with a range of names.
func TestUpgradesOfManyAgentsAreFolded(t *testing.T) {
	var out strings.Builder
	const total, fullOutput = 200, false
	r := startUpgradeReport(&out, total, fullOutput)
	for i := range 150 {
		r.add(&provisionrv1.UpgradeAgentsResponse{Machine: fmt.Sprint("big-", i+1), State: "upgraded", Version: "v2"})
	}
	r.add(&provisionrv1.UpgradeAgentsResponse{Machine: "big-151", State: "failed", Error: "it rolled back"})
	r.finish()
	want := "big-151: failed: it rolled back\nbig-[1-150]: upgraded (v2)\n200 agents: 150 upgraded, 0 had it already, 1 failed, 49 left\n"
	if diff := cmp.Diff(want, out.String()); diff != "" {
		t.Error(diff)
	}
}

// `audit cloud` compares a cloud's instances with the cluster's records. In a long table, the instances that match a record share one
// row. Each orphan (an instance without a record) keeps its own row, because only its instance ID identifies it.
func TestAFoldedAuditKeepsTheIDsOfOrphans(t *testing.T) {
	v := auditView()
	for _, id := range []string{"i-a", "i-b"} {
		v.Items = append(v.Items, &provisionrv1.AuditEntry{ProviderId: id, Verdict: "orphan"})
	}
	for i := range 200 {
		v.Items = append(v.Items, &provisionrv1.AuditEntry{Slot: fmt.Sprint("big-", i+1), ProviderId: fmt.Sprint("i-", i), Verdict: "matched"})
	}
	var got []string
	for _, line := range foldedAudit(v).Lines(false)[1:] {
		got = append(got, strings.Join(strings.Fields(line), " "))
	}
	// The columns are machine, slot, phase, instance, state, address and verdict.
	if diff := cmp.Diff([]string{"(200) big-[1-200] - - - - matched", "- - - i-a - - orphan", "- - - i-b - - orphan"}, got); diff != "" {
		t.Error(diff)
	}
}
