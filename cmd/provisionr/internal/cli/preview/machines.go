package preview

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// IsStaticProvider reports whether the named provider is static, which means that it adopts existing machines instead of launching them. It
// returns false if the provider cannot be read.
func IsStaticProvider(ctx context.Context, c *session.Client, provider string) bool {
	p, _ := c.Infra.GetProvider(ctx, &provisionrv1.GetObjectRequest{Name: provider})
	return p.GetSpec().GetStatic() != nil
}

// WarnIfAllAdopted reports whether all the machines belong to static providers, so that deleting them destroys no data. If so, it also
// prints a warning that the machines keep running.
func WarnIfAllAdopted(ctx context.Context, c *session.Client, w io.Writer, machines []string) bool {
	for _, name := range machines {
		m, err := c.Machines.GetMachine(ctx, &provisionrv1.GetMachineRequest{Name: name})
		if err != nil || !IsStaticProvider(ctx, c, m.GetSpec().GetProvider()) {
			return false
		}
	}
	fmt.Fprintln(w, "warning:", findings.KeepsRunning)
	return true
}

// PrintBackupStatus prints the state of the backups of each pool whose machines are about to lose their data. It ignores errors, because the
// caller's next request reports them.
func PrintBackupStatus(ctx context.Context, c *session.Client, w io.Writer, machines []string) {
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

// AllHandDataOver reports whether the pools of all the machines pass the data that they back up on to a slot's next machine.
func AllHandDataOver(ctx context.Context, c *session.Client, machines []string) bool {
	return !slices.ContainsFunc(machines, func(name string) bool {
		m, _ := c.Machines.GetMachine(ctx, &provisionrv1.GetMachineRequest{Name: name}) // The request itself reports an error.
		p, _ := c.Pools.GetPool(ctx, &provisionrv1.GetPoolRequest{Name: m.GetSpec().GetPool()})
		backups := p.GetSpec().GetBackups()
		return backups == nil || backups.GetStartEmpty() || backups.GetOncePer() == "pool" || p.GetStatus().GetBackups().GetOnOwnDisk()
	})
}
