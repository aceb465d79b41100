package machine

import (
	"context"
	"strconv"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/manifest/firewall"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// poolGeneration identifies a revision.
type poolGeneration struct {
	pool       string
	generation uint64
}

// sshPorts finds the ports of machines' sshd. It asks about an earlier generation once, and only if a machine is still at it.
type sshPorts map[poolGeneration]*provisionrv1.PoolSpec

func (known sshPorts) of(ctx context.Context, c *session.Client, pool *provisionrv1.Pool, m *provisionrv1.Machine) uint16 {
	return firewall.SSHPortOf(m, func(generation uint64) *provisionrv1.PoolSpec {
		if pool == nil || generation == 0 || generation >= pool.GetMetadata().GetGeneration() {
			return pool.GetSpec()
		}
		key := poolGeneration{pool.GetMetadata().GetName(), generation}
		if known[key] == nil {
			known[key] = sshSpecAt(ctx, c, pool, generation)
		}
		return known[key]
	})
}

// sshSpecAt returns the mode and the port of sshd that a pool had at a generation.
func sshSpecAt(ctx context.Context, c *session.Client, pool *provisionrv1.Pool, generation uint64) *provisionrv1.PoolSpec {
	then := &provisionrv1.PoolSpec{Mode: pool.GetSpec().GetMode(), Ssh: &provisionrv1.Ssh{Port: pool.GetSpec().GetSsh().GetPort()}}
	// If the generation is not stored, the current one is the best guess.
	diff, _ := c.Rollouts.DiffRevisions(ctx, &provisionrv1.DiffRevisionsRequest{
		Pool: pool.GetMetadata().GetName(), From: generation, To: pool.GetMetadata().GetGeneration(),
	})
	for _, field := range diff.GetFields() {
		switch field.GetPath() {
		case "spec.mode":
			then.Mode = field.GetBefore()
		case "spec.ssh.port":
			number, _ := strconv.ParseUint(field.GetBefore(), 10, 16) // It is empty for the default.
			then.Ssh.Port = uint32(number)
		}
	}
	return then
}
