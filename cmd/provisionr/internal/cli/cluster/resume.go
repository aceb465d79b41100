package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// newResume returns the command `cluster resume`.
//
// A restored snapshot of the cluster's state may be out of date: for example, it lacks the machines that were launched after it was
// taken. The servers therefore stop changing machines while reality differs from the restored state. This command shows the differences
// and, after confirmation, ends that pause.
func newResume(o *session.Options) *cobra.Command {
	var yes, dryRun bool
	cmd := &cobra.Command{
		Use:   "resume",
		Short: "Let the cluster act again after a restore",
		Long: `Let the cluster act again after the restore of a snapshot. The command shows what differs from the
snapshot and what resuming does about it, and asks. Apply your newest manifests first.

Restored workflow runs stay paused until you cancel or resume each of them. After "provisionr server
restore", the command also lists the suspended users and tokens. Resuming gives them their access
back, and makes any old server stop if it returns.`,
		Example: "  provisionr cluster resume --dry-run\n  provisionr cluster resume",
		Args:    cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, c *session.Client, _ []string) error {
			plan, err := c.Cluster.ResumeCluster(ctx, &provisionrv1.ResumeClusterRequest{DryRun: true})
			if err != nil {
				return err
			}
			info, err := c.Cluster.GetCluster(ctx, &provisionrv1.GetClusterRequest{Consistency: provisionrv1.Consistency_CONSISTENCY_LEADER})
			if err != nil {
				return err
			}
			recovery := cmp.Or(plan.GetRecovery(), info.GetCluster().GetLastRecovery())
			notPaused := plan.GetRecovery() == nil && len(recovery.GetDifferences()) == 0
			if notPaused {
				fmt.Fprintln(o.Streams.Out, "the cluster is not waiting: it has resumed already, or was never restored")
				return nil
			}
			printDifferences(o.Streams.Out, "These get access if you resume. First repeat any deletion, revocation or rotation that "+
				"came after the snapshot:", plan.GetRecovery().GetReview())
			printRecovery(o.Streams.Out, recovery)
			if dryRun {
				return nil
			}
			if err := session.Confirm(ctx, o.Streams, yes, "resume the cluster?"); err != nil {
				return err
			}
			// The fingerprint ties the request to the differences that the dry run showed.
			if _, err := c.Cluster.ResumeCluster(ctx, &provisionrv1.ResumeClusterRequest{Fingerprint: plan.GetFingerprint()}); err != nil {
				return err
			}
			fmt.Fprintln(o.Streams.Out, "the cluster has resumed")
			return nil
		}),
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only show what resuming would do")
	session.RegisterYes(cmd, &yes)
	return cmd
}

func printRecovery(w io.Writer, recovery *provisionrv1.Recovery) {
	if recovery == nil {
		return
	}
	byLoss := map[bool][]*provisionrv1.RecoveryDifference{}
	for _, d := range recovery.GetDifferences() {
		byLoss[d.GetLoss()] = append(byLoss[d.GetLoss()], d)
	}
	printDifferences(w, "These differ from the cluster's state:", byLoss[false])
	printDifferences(w, "These are lost if you resume:", byLoss[true])
	if n := recovery.GetOmitted(); n > 0 {
		fmt.Fprintf(w, "The list leaves out %d more.\n", n)
	}
	if !recovery.GetCompared() && recovery.GetEnded() == nil {
		fmt.Fprintln(w, "Not all providers and agents have reported yet, so more may differ.")
	}
}

func printDifferences(w io.Writer, heading string, all []*provisionrv1.RecoveryDifference) {
	if len(all) == 0 {
		return
	}
	fmt.Fprintln(w, heading)
	for _, d := range all {
		fmt.Fprintf(w, "  %s %s: %s\n", d.GetKind(), d.GetName(), d.GetMessage())
		if d.GetOnResume() != "" {
			fmt.Fprintf(w, "    if you resume: %s\n", d.GetOnResume())
		}
	}
	fmt.Fprintln(w)
}
