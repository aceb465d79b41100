package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// checkReport is the result of `cluster upgrade-check`. FeatureLevel identifies the feature set of the running cluster, Version is the
// release to upgrade to, and Checked is the number of objects examined. upgrade_rules.go finds the differences.
type checkReport struct {
	FeatureLevel uint32       `json:"featureLevel"`
	Version      string       `json:"version"`
	Checked      int          `json:"checked"`
	Differences  []difference `json:"differences"`
	// UncheckedRuns is the number of active runs that were left out, because only an admin can read the rights of their users.
	UncheckedRuns int `json:"uncheckedRuns,omitempty"`
}

func newUpgradeCheck(o *session.Options) *cobra.Command {
	var f render.Output
	cmd := &cobra.Command{
		Use:   "upgrade-check",
		Short: "List the stored objects that will behave differently with this version",
		Long: `Run this with the new version's program before you upgrade. It reads the objects of the running cluster, and lists those that
will behave differently, with what to do about each. It changes nothing, and needs the role viewer on the whole cluster.

The exit code is 0 if there are none, 2 if there are some, and 1 if the cluster cannot be checked.`,
		Args: cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, c *session.Client, _ []string) error {
			s, err := readStored(ctx, c)
			if err != nil {
				return err
			}
			report := checkReport{FeatureLevel: s.level, Version: version.Current.Version, Checked: len(s.objects), Differences: s.differences()}
			if s.usersHidden {
				report.UncheckedRuns = len(s.runs)
			}
			if err := report.print(o.Streams.Out, f.Format); err != nil || len(report.Differences) == 0 {
				return err
			}
			return session.ExitChanges
		}),
	}
	f.Register(cmd, "text", "json")
	return cmd
}

// readStored fetches the objects, runs, machines and events that the upgrade check examines. The cluster may run an older release, so
// it makes only the calls that this release supports.
func readStored(ctx context.Context, c *session.Client) (*storedState, error) {
	r, err := c.Cluster.GetCluster(ctx, &provisionrv1.GetClusterRequest{})
	if err != nil {
		return nil, err
	}
	s := &storedState{level: r.GetCluster().GetFeatureLevel(), paused: r.GetCluster().GetPaused() != ""}
	if s.level > version.Current.Level {
		return nil, errs.New(errs.Conflict, "cannot check a cluster at feature level %s", version.Level(s.level)).
			WithHint("run the program of the version that you upgrade to")
	}
	kinds := []string{"providers", "networks", "zones", "vpns", "pools"}
	if s.level >= level020 {
		kinds = append(kinds, "workflows")
	}
	for _, kind := range kinds {
		items, err := object.Kind(kind).Fetch(ctx, c, "", false)
		if err != nil {
			return nil, fmt.Errorf("cannot list %s: %w", kind, err)
		}
		for _, item := range items {
			s.objects = append(s.objects, render.ObjectOf(item))
		}
	}
	if s.level >= level020 && s.level <= level040 {
		if err := s.readRuns(ctx, c); err != nil {
			return nil, fmt.Errorf("cannot read the active workflow runs: %w", err)
		}
	}
	machines, err := c.Machines.ListMachines(ctx, &provisionrv1.ListMachinesRequest{})
	if err != nil {
		return nil, fmt.Errorf("cannot list machines: %w", err)
	}
	events, err := c.Events.ListEvents(ctx, &provisionrv1.ListEventsRequest{Limit: object.MaxEvents})
	s.machines, s.events = machines.GetMachines(), events.GetEvents()
	return s, err
}

// readRuns fetches the active workflow runs and, if there are any, the users.
func (s *storedState) readRuns(ctx context.Context, c *session.Client) error {
	const maxRuns = 1000 // The most that the API lists at once.
	active, err := c.Workflows.ListWorkflowRuns(ctx, &provisionrv1.ListWorkflowRunsRequest{Active: true, Limit: maxRuns})
	if err != nil || len(active.GetRuns()) == 0 {
		return err
	}
	for _, summary := range active.GetRuns() {
		// A summary lacks the role that the run needs.
		run, err := c.Workflows.GetWorkflowRun(ctx, &provisionrv1.GetWorkflowRunRequest{Name: summary.GetMetadata().GetName()})
		if err != nil {
			return err
		}
		s.runs = append(s.runs, run)
	}
	users, err := c.Access.ListUsers(ctx, &provisionrv1.ListUsersRequest{})
	if errs.Is(errs.FromRPC(err), errs.Denied) {
		s.usersHidden = true
		return nil
	}
	s.users = users.GetUsers()
	return err
}

func (r checkReport) print(out io.Writer, format string) error {
	if format == "json" {
		encoder := json.NewEncoder(out)
		encoder.SetIndent("", "  ")
		return encoder.Encode(r)
	}
	for _, d := range r.Differences {
		fmt.Fprintf(out, "%s: %s [%s]\n  %s\n", d.Object, render.Clean(d.Change), d.Code, render.Clean(d.Remedy))
	}
	if r.UncheckedRuns > 0 {
		fmt.Fprintf(out, "did not check %s: that needs the role admin\n", text.Count(r.UncheckedRuns, "active workflow run"))
	}
	_, err := fmt.Fprintf(out, "checked %s at feature level %s: %s with version %s\n",
		text.Count(r.Checked, "object"), version.Level(r.FeatureLevel), text.Count(len(r.Differences), "difference"), r.Version)
	return err
}
