package preview

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Static reports whether a provider is known to adopt its machines.
func Static(ctx context.Context, c *session.Client, provider string) bool {
	p, _ := c.Infra.GetProvider(ctx, &provisionrv1.GetObjectRequest{Name: provider})
	return p.GetSpec().GetStatic() != nil
}

// Adopted reports whether all of some machines are known to be adopted, so that no data goes with them. If so, it says what stays.
func Adopted(ctx context.Context, c *session.Client, w io.Writer, machines []string) bool {
	for _, name := range machines {
		m, err := c.Machines.GetMachine(ctx, &provisionrv1.GetMachineRequest{Name: name})
		if err != nil || !Static(ctx, c, m.GetSpec().GetProvider()) {
			return false
		}
	}
	fmt.Fprintln(w, "warning:", findings.KeepsRunning)
	return true
}

// Backups says how old the backups are of machines that are about to lose their data. The request that follows reports any error.
func Backups(ctx context.Context, c *session.Client, w io.Writer, machines []string) {
	seen := map[string]bool{"": true}
	for _, name := range machines {
		m, _ := c.Machines.GetMachine(ctx, &provisionrv1.GetMachineRequest{Name: name})
		if pool := m.GetSpec().GetPool(); !seen[pool] {
			seen[pool] = true
			p, _ := c.Pools.GetPool(ctx, &provisionrv1.GetPoolRequest{Name: pool})
			if p.GetStatus().GetBackups().GetOnOwnDisk() {
				fmt.Fprintf(w, "pool %s: there is no backup that is known to outlast the machine: the repository is a directory on it\n", pool)
			} else if p.GetStatus().GetBackups() != nil {
				fmt.Fprintf(w, "pool %s: %s\n", pool, findings.Backups(p.Status.Backups, time.Now()))
			}
		}
	}
}
