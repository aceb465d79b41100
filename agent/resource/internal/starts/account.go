package starts

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// AccountStamps is a directory with one stamp file per systemd unit. A running process keeps the groups that it started with, so a unit
// may have to restart when an account changes. Writing random content to its stamp makes the agent restart it, as a changed
// configuration file would.
const AccountStamps = conffile.StateDir + "/account-of/"

// AccountChanged marks units as needing a restart, which happens once the machine is permitted to interrupt its services.
func AccountChanged(h *host.Host, units []string) (err error) {
	for _, unit := range units {
		err = errors.Join(err, conffile.Apply(h, &conffile.File{Path: AccountStamps + unit, Content: []byte(rand.Text()), Mode: 0o600}))
	}
	return err
}

// ServicesContaining returns the pool's services that should run and that either are one of the units or have one as a part (PartOf=).
func (p *Pool) ServicesContaining(ctx context.Context, units ...string) (services []string, err error) {
	for _, want := range p.services {
		if len(units) == 0 || !want.Running || host.IsTemplate(want.Name) {
			continue
		}
		d, err := p.host.Units.Inspect(ctx, want.Name)
		if err != nil {
			return nil, err
		}
		has := func(unit string) bool { return unit == want.Name || unit == d.ID || slices.Contains(d.Parts, unit) }
		if slices.ContainsFunc(units, has) {
			services = append(services, want.Name)
		}
	}
	return services, nil
}
