package machine

import (
	"context"
	"strconv"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/manifest/firewall"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// poolGeneration identifies one version of a pool's spec.
type poolGeneration struct {
	pool       string
	generation uint64
}

// sshPorts looks up the ports on which machines run sshd. During a rollout, a machine may still use the port from an earlier generation
// of its pool's spec. The map caches these earlier settings, so that each generation is requested at most once.
type sshPorts map[poolGeneration]*provisionrv1.PoolSpec

// portOf returns the port of sshd on m. pool may be nil.
func (cache sshPorts) portOf(ctx context.Context, c *session.Client, pool *provisionrv1.Pool, m *provisionrv1.Machine) uint16 {
	// SSHPortOf decides which generations apply to the machine, and calls this function to get their specs.
	return firewall.SSHPortOf(m, func(generation uint64) *provisionrv1.PoolSpec {
		if pool == nil || generation == 0 || generation >= pool.GetMetadata().GetGeneration() {
			return pool.GetSpec()
		}
		key := poolGeneration{pool.GetMetadata().GetName(), generation}
		if cache[key] == nil {
			cache[key] = sshSpecAt(ctx, c, pool, generation)
		}
		return cache[key]
	})
}

// sshSpecAt returns a spec with only the mode (audit or enforce) and the SSH port that a pool had at an earlier generation. It derives
// them from the diff between that generation and the current one.
func sshSpecAt(ctx context.Context, c *session.Client, pool *provisionrv1.Pool, generation uint64) *provisionrv1.PoolSpec {
	earlier := &provisionrv1.PoolSpec{Mode: pool.GetSpec().GetMode(), Ssh: &provisionrv1.Ssh{Port: pool.GetSpec().GetSsh().GetPort()}}
	// If the generation is not stored, the current one is the best guess.
	diff, _ := c.Rollouts.DiffRevisions(ctx, &provisionrv1.DiffRevisionsRequest{
		Pool: pool.GetMetadata().GetName(), From: generation, To: pool.GetMetadata().GetGeneration(),
	})
	for _, field := range diff.GetFields() {
		switch field.GetPath() {
		case "spec.mode":
			earlier.Mode = field.GetBefore()
		case "spec.ssh.port":
			number, _ := strconv.ParseUint(field.GetBefore(), 10, 16) // It is empty for the default.
			earlier.Ssh.Port = uint32(number)
		}
	}
	return earlier
}
