package attention

import (
	"cmp"
	"fmt"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const resumeCommand = "provisionr cluster resume"

// recoveryConcerns returns what an operator must decide or review after the cluster was restored from a snapshot: whether to resume the
// cluster, each difference between the snapshot and reality, and whose access is suspended. Differences remain after the cluster
// has resumed.
func recoveryConcerns(cluster *provisionrv1.Cluster) (concerns []Concern) {
	recovery := cluster.GetRecovery()
	if recovery != nil {
		c := Concern{
			State: "paused", Title: "The cluster was restored from a snapshot, and changes no machine until it resumes",
			Detail: "Apply your newest manifests. It resumes by itself once nothing differs.",
			Since:  recovery.GetStarted(), URL: "/cluster#recovery", Command: resumeCommand + " --dry-run",
		}
		switch takeover := cluster.GetTakeover(); {
		case takeover.GetTrial():
			c.Detail = "It is a trial, so no agent connects to it, and it cannot be resumed."
		case takeover != nil && takeover.GetConfirmed() == nil:
			c.Detail = "Apply your newest manifests, and then resume it."
		}
		if !recovery.GetCompared() {
			c.Detail = "Not all providers and agents have reported yet. " + c.Detail
		}
		concerns = append(concerns, c)
	}
	latest := cmp.Or(recovery, cluster.GetLastRecovery())
	for i, d := range latest.GetDifferences() {
		if d.GetKind() == "run" { // runConcerns already reports it as a paused run.
			continue
		}
		c := Concern{
			State: "waiting", Title: "After the restore: " + d.GetKind() + " " + d.GetName(), Detail: d.GetMessage(),
			URL: fmt.Sprintf("/cluster#recovery-%d", i),
		}
		if recovery == nil && d.GetKind() == "machine" {
			c.Command = resumeCommand
		}
		canResume := recovery != nil || c.Command != ""
		if d.GetOnResume() != "" && canResume {
			c.Detail += ". If you resume: " + d.GetOnResume()
		}
		concerns = append(concerns, c)
	}
	if len(recovery.GetReview()) > 0 {
		var names []string
		for _, d := range recovery.GetReview() {
			names = append(names, d.GetKind()+" "+d.GetName())
		}
		concerns = append(concerns, Concern{
			State: "waiting", Title: "Users and tokens are suspended until you confirm them", Detail: text.Few(names),
			Since: recovery.GetStarted(), URL: "/cluster#review", Command: resumeCommand,
		})
	}
	return concerns
}
