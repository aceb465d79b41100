package starts

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// AccountStamps has a file for each unit, which gets new content when its processes need a restart to take on a change of an account.
const AccountStamps = conffile.StateDir + "/account-of/"

// AccountChanged makes a restart of units due. It waits for the machine's turn.
func AccountChanged(h *host.Host, units []string) (err error) {
	for _, unit := range units {
		err = errors.Join(err, conffile.Apply(h, &conffile.File{Path: AccountStamps + unit, Content: []byte(rand.Text()), Mode: 0o600}))
	}
	return err
}

// Holding returns the services that should run and are one of the units, or have one as a part.
func (p *Pool) Holding(ctx context.Context, units ...string) (services []string, err error) {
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
