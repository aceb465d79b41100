//go:build machine

package controlplane

//test:run long

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/releasetest"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// TestUpgradeAndRollback upgrades a cluster from the previous release (built by `make released`) to the current one, a server at a
// time, and rolls it back. Concurrent reads and writes must stay linearizable, and no machine may be replaced.
func TestUpgradeAndRollback(t *testing.T) {
	previousRelease := releasetest.Dir(t, "../../bin", version.Previous) + "/provisionr"
	t.Run("with agents", func(t *testing.T) {
		// Simulated machines live in the process of their owner. It is never restarted and accepts no agents itself, so agents
		// of the previous release have their sessions with the three servers that change.
		c := newCluster(t, previousRelease, newNodes(t, 4))
		servers, owner := c.nodes[:3], c.nodes[3]
		shell(t, `nsenter --net=/run/netns/%s nft 'table ip t { chain in { type filter hook input priority 0; tcp dport 7444 reject; }; }'`, owner.name)
		machines := c.changePool(owner, "first")
		c.underLoad(func() {
			for _, program := range []string{currentRelease, previousRelease} {
				c.rollingRestart(servers, program)
				if now := c.changePool(owner, program); now != machines {
					t.Errorf("the machines were %s and are now %s", machines, now)
				}
			}
		})
	})

	t.Run("replacing a server in between", func(t *testing.T) {
		c := newCluster(t, previousRelease, newNodes(t, 3))
		upgraded, replaced := c.nodes[0], c.nodes[2]
		c.rollingRestart(c.nodes[:1], currentRelease)
		replaced.stop(syscall.SIGKILL)
		c.cli(upgraded, "cluster remove --yes "+replaced.name)
		check(t, os.RemoveAll(replaced.data()))
		c.join(replaced, upgraded)
		c.leader()
		// This needs the signing key, which the previous release must still be able to decrypt.
		c.cli(c.nodes[1], "cluster remove --yes "+replaced.name)
	})

	t.Run("feature level", func(t *testing.T) {
		// The feature level says which features all servers support, and older releases cannot run once it rises. A
		// rollback must work even after all servers were upgraded, until the operator finishes the upgrade.
		c := newCluster(t, previousRelease, newNodes(t, 3))
		c.underLoad(func() {
			c.rollingRestart(c.nodes, currentRelease)
			c.rollingRestart(c.nodes, previousRelease)
			c.rollingRestart(c.nodes, currentRelease)
			c.cli(c.nodes[0], "cluster upgrade --finish --yes")
			eventually(t, "the feature level rises", func(ctx context.Context) error {
				r, err := provisionrv1.NewClusterServiceClient(c.nodes[0].conn).GetCluster(ctx, &provisionrv1.GetClusterRequest{})
				if level := r.GetCluster().GetFeatureLevel(); err == nil && level < version.Current.Level {
					return fmt.Errorf("it is %d", level)
				}
				return err
			})
		})
	})
}

func (c *cluster) rollingRestart(nodes []*node, program string) {
	c.program = program
	for _, n := range nodes {
		n.stop(syscall.SIGTERM)
		c.start(n)
		c.leader()
	}
}

// changePool gives a file of five machines new content, waits until all are ready, and returns their ids.
func (c *cluster) changePool(owner *node, content string) (ids string) {
	c.cli(c.nodes[0], fmt.Sprintf(`apply --yes --timeout 2m -f - <<END
{apiVersion: provisionr/v1, kind: Provider, metadata: {name: sim}, spec: {sim: {owner: %s, boot: 10ms}}}
---
{apiVersion: provisionr/v1, kind: Network, metadata: {name: sim}, spec: {provider: sim, cidr: 127.93.7.0/24, managed: true}}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec: {size: 5, provider: sim, network: sim, os: {distribution: debian, release: "12"}, files: [{path: /etc/motd, content: %q}]}
END`, owner.name, content))
	eventually(c.t, "five machines are ready", func(ctx context.Context) error {
		r, err := provisionrv1.NewMachineServiceClient(c.nodes[0].conn).ListMachines(ctx, &provisionrv1.ListMachinesRequest{})
		var ready []string
		for _, m := range r.GetMachines() {
			if m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY {
				ready = append(ready, m.GetMetadata().GetName())
			}
		}
		if ids = fmt.Sprint(ready); err == nil && len(ready) != 5 {
			return fmt.Errorf("ready are %s", ids)
		}
		return err
	})
	return ids
}
