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

// Remains are the cluster's resources at a provider that has no machines.
type Remains struct {
	instances, disks, images []string
	// Groups are the pools that have a firewall group.
	Groups []string
}

// Describe names the remains, or returns "". unknown is why they could not be listed, or nil.
func (r Remains) Describe(unknown error) string {
	if unknown != nil {
		return "whatever is left there, which cannot be listed: " + unknown.Error()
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

// RemainsAt lists what the cluster has at a provider. It omits what belongs to another provider that shares the account.
func (d *Desk) RemainsAt(ctx context.Context, snapshot *state.Snapshot, name string) (r Remains, err error) {
	p, err := d.Provider(ctx, snapshot, name)
	if err != nil {
		return r, err
	}
	for i, err := range p.List(ctx) {
		if err != nil {
			return r, err
		}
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
	r.Groups = slices.DeleteFunc(r.Groups, func(pool string) bool {
		return snapshot.Pool(pool) != nil && slices.ContainsFunc(snapshot.Places(snapshot.Pool(pool)), func(at state.Place) bool {
			unknown := snapshot.Provider(at.Provider).GetStatus().GetAccount() == ""
			return at.Provider != name && (unknown || snapshot.SameAccount(at.Provider, name))
		})
	})
	return r, err
}

// Remedy says how to be rid of the remains. unknown is as for [Remains.Describe].
func (r Remains) Remedy(unknown error) string {
	switch {
	case unknown != nil:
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
