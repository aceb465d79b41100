package providercheck

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/keptdisk"
)

// Remains lists the resources that the cluster still has at a provider without machines. They would be orphaned if the provider were
// deleted or pointed at another account.
type Remains struct {
	instances, disks, images []string
	// Groups are the pools that have a firewall group.
	Groups []string
}

// Describe returns a phrase that lists the resources, or "" if there are none. listErr is the error from [Checker.RemainsAt], if any.
func (r Remains) Describe(listErr error) string {
	if listErr != nil {
		return "whatever is left there, which cannot be listed: " + listErr.Error()
	}
	var parts []string
	add := func(what string, names []string) {
		if len(names) > 0 {
			parts = append(parts, what+" "+text.Few(names))
		}
	}
	add("the instances", r.instances)
	add("the kept disks", r.disks)
	add("the baked images", r.images)
	add("the firewall groups of the pools", r.Groups)
	return strings.Join(parts, "; ")
}

// RemainsAt lists the cluster's resources at a provider. It omits resources that belong to another provider in the same account.
func (d *Checker) RemainsAt(ctx context.Context, snapshot *state.Snapshot, name string) (r Remains, err error) {
	p, err := d.Provider(ctx, snapshot, name)
	if err != nil {
		return r, err
	}
	for i, err := range p.List(ctx) {
		if err != nil {
			return r, err
		}
		// An instance without a machine record counts as this provider's.
		if at := snapshot.Machine(i.MachineID).GetSpec().GetProvider(); i.State != provider.Gone && cmp.Or(at, name) == name {
			r.instances = append(r.instances, i.ProviderID)
		}
	}
	images, err := bakedImages(ctx, snapshot, name, p)
	if err != nil {
		return r, err
	}
	for _, i := range images {
		r.images = append(r.images, i.GetId())
	}
	disks, err := provider.KeptDisks(ctx, p, "")
	if err != nil {
		return r, err
	}
	for _, d := range keptdisk.At(name, disks) {
		if at := snapshot.Machine(d.GetMachine()).GetSpec().GetProvider(); cmp.Or(at, name) == name {
			r.disks = append(r.disks, d.Name()+" of "+d.GetSlot())
		}
	}
	if groups, ok := p.(provider.FirewallGroups); ok {
		r.Groups, err = groups.Firewalls(ctx)
	}
	// Omit the group of a pool that uses another provider which shares, or may share, this account.
	r.Groups = slices.DeleteFunc(r.Groups, func(pool string) bool {
		return snapshot.Pool(pool) != nil && slices.ContainsFunc(snapshot.Places(snapshot.Pool(pool)), func(at state.Place) bool {
			unknown := snapshot.Provider(at.Provider).GetStatus().GetAccount() == ""
			return at.Provider != name && (unknown || snapshot.SameAccount(at.Provider, name))
		})
	})
	return r, err
}

// Remedy returns a hint on how to remove the resources. listErr is as for [Remains.Describe].
func (r Remains) Remedy(listErr error) string {
	switch {
	case listErr != nil:
		return "try again when the provider answers for its account"
	case len(r.disks) > 0:
		return "delete each disk with `provisionr delete disk`"
	case len(r.instances) > 0:
		return "try again in ten minutes, when the servers have deleted the instances"
	case len(r.images) > 0:
		return "try again in ten minutes, when the servers have deleted the images"
	}
	return "try again when nothing uses the groups any more"
}
