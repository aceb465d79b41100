package deploy

import (
	"context"
	"fmt"
	"strings"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const finishQuestion = "switch the new version's features on, with no way back to the old version?"

// finishUpgrade implements `cluster upgrade --finish` for the cluster of a context.
func finishUpgrade(ctx context.Context, c *session.Client, streams render.Streams, yes bool) error {
	before, err := c.Cluster.GetCluster(ctx, &provisionrv1.GetClusterRequest{})
	if err != nil {
		return err
	}
	if err := requireUpgraded(before.GetServerVersion()); err != nil {
		return err
	}
	if err := session.Confirm(ctx, streams, yes, finishQuestion); err != nil {
		return err
	}
	if _, err := c.Cluster.FinishUpgrade(ctx, &provisionrv1.FinishUpgradeRequest{}); err != nil {
		return err
	}
	after, err := c.Cluster.GetCluster(ctx, &provisionrv1.GetClusterRequest{})
	if err == nil {
		fmt.Fprintf(streams.Out, "all servers run version %s, at feature level %d; `provisionr agents upgrade all` upgrades the machines' agents\n",
			after.GetServerVersion(), after.GetCluster().GetFeatureLevel())
	}
	return err
}

// finish implements --finish for the servers of a cluster file. One of the hosts runs [finishUpgrade], with its server's credentials.
func (d *deployment) finish(ctx context.Context) error {
	_, members, err := d.requireHealthyCluster(ctx)
	if err != nil {
		return err
	}
	for _, m := range members {
		if err := requireUpgraded(m.version); err != nil {
			return err
		}
	}
	if err := session.Confirm(ctx, d.streams, d.yes, finishQuestion); err != nil {
		return err
	}
	out, err := d.hosts.runCLI(ctx, "cluster", "upgrade", "--finish", "--yes")
	if err != nil {
		return err
	}
	d.say("%s", strings.TrimSpace(out))
	return d.pruneReleases(ctx)
}

// requireUpgraded fails if a server's version is the previous release, which cannot finish an upgrade.
func requireUpgraded(serverVersion string) error {
	if version.Previous.Is(serverVersion) {
		return errs.New(errs.Conflict, "cannot finish: a server still runs version %s", serverVersion).
			WithHint("first upgrade all servers, by hand or with `provisionr cluster upgrade` without --finish")
	}
	return nil
}
