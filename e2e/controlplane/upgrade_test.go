//go:build machine && long

package controlplane

import (
	"context"
	"fmt"
	"syscall"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The commit and the feature level of the previous release.
const previousCommit, previousLevel = "ca57c95", 4

func TestUpgradeAndRollback(t *testing.T) {
	dir := t.TempDir()
	// There is no network here, so the modules of that commit must be in the module cache.
	shell(t, "git -C ../.. archive %s | tar -xC %s; cd %[2]s; go build -trimpath -ldflags='-s -w' ./cmd/provisionr", previousCommit, dir)
	previousRelease := dir + "/provisionr"

	c := newCluster(t, previousRelease, newNodes(t, 3))
	c.underLoad(func() {
		c.rollingRestart(c.nodes, currentRelease, "--hold-feature-level")
		c.rollingRestart(c.nodes, previousRelease)
		c.rollingRestart(c.nodes, currentRelease)
		eventually(t, "the feature level rises", func(ctx context.Context) error {
			r, err := provisionrv1.NewClusterServiceClient(c.nodes[0].conn).GetCluster(ctx, &provisionrv1.GetClusterRequest{})
			if level := r.GetCluster().GetFeatureLevel(); err == nil && level <= previousLevel {
				return fmt.Errorf("it is %d", level)
			}
			return err
		})
	})
}

func (c *cluster) rollingRestart(nodes []*node, program string, flags ...string) {
	c.program = program
	for _, n := range nodes {
		n.stop(syscall.SIGTERM)
		c.start(n, flags...)
		c.leader()
	}
}
