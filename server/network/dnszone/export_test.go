package dnszone

import (
	"context"

	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// Publish publishes a snapshot synchronously. It reports whether all zones were rebuilt from scratch.
func (p *Publisher) Publish(ctx context.Context, s *state.Snapshot) (rebuilt bool, err error) {
	before := p.view
	err = p.publish(ctx, s)
	return p.view != before, err
}

// Group is a group of ready slots.
type Group = readyGroup

func (g *Group) Set(slot string, s poolview.Standing) (touched, unknown bool) { return g.set(slot, s) }

func (g *Group) Shared() (slots []string) {
	for _, s := range g.shared() {
		slots = append(slots, s.slot)
	}
	return slots
}

// Forget drops the publisher's data for incremental updates, leaving the served zones.
func (p *Publisher) Forget() { p.view = nil }

// Build makes the zones of a snapshot in order of origin, without signatures: one for each domain, and the reverse zones of
// every network. Before the cluster exists there are none.
func Build(s *state.Snapshot, cfg Config) ([]*zone.Zone, error) {
	var zones []*zone.Zone
	for _, c := range buildZoneConfigs(s, cfg) {
		z, err := zone.Build(c)
		if err != nil {
			return nil, errs.New(errs.Internal, "cannot build the dns zones: %w", err)
		}
		zones = append(zones, z)
	}
	return zones, nil
}
