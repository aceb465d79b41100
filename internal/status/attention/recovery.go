package attention

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const resumeCommand = "provisionr cluster resume"

// ofRecovery returns what a restore has left for a person to decide or to review.
func ofRecovery(cluster *provisionrv1.Cluster) (concerns []Concern) {
	recovery := cluster.GetRecovery()
	if recovery != nil {
		c := Concern{
			State: "paused", Title: "The cluster was restored from a snapshot, and changes no machine until it resumes",
			Detail: "Apply your newest manifests. It resumes by itself once nothing differs.",
			Since:  recovery.GetStarted(), URL: "/cluster#recovery", Command: resumeCommand + " --dry-run",
		}
		if !recovery.GetCompared() {
			c.Detail = "Not all providers and agents have reported yet. " + c.Detail
		}
		concerns = append(concerns, c)
	}
	latest := cmp.Or(recovery, cluster.GetLastRecovery())
	for i, d := range latest.GetDifferences() {
		if d.GetKind() == "run" { // It is among the paused runs.
			continue
		}
		c := Concern{
			State: "waiting", Title: "After the restore: " + d.GetKind() + " " + d.GetName(), Detail: d.GetMessage(),
			URL: fmt.Sprintf("/cluster#recovery-%d", i),
		}
		if recovery == nil && d.GetKind() == "machine" {
			c.Command = resumeCommand
		}
		if d.GetOnResume() != "" && (recovery != nil || c.Command != "") {
			c.Detail += ". If you resume: " + d.GetOnResume()
		}
		concerns = append(concerns, c)
	}
	if len(latest.GetReview()) > 0 {
		var names []string
		for _, d := range slices.Backward(latest.GetReview()) { // Tokens and users say more than keys, which come first.
			names = append(names, d.GetKind()+" "+d.GetName())
		}
		concerns = append(concerns, Concern{
			State: Warning, Title: "Review who has access, because revocations after the snapshot are lost", Detail: text.Few(names),
			Since: latest.GetStarted(), URL: "/cluster#review", Command: resumeCommand,
		})
	}
	return concerns
}
