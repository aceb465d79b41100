package vsphere

import (
	"context"
	"fmt"

	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/provisionr/provisionr/internal/api/permissions"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Check implements provider.Checker. It checks the account's privileges on each object that a pool's requirements (w) need, and the
// datastore's free space. Each object is looked up separately, so that one failure does not hide the others. Routes are not checked,
// because vCenter has no information about them.
func (p *Provider) Check(ctx context.Context, w *provisionrv1.Wish, _ *provisionrv1.Choice) []*provisionrv1.ProviderFinding {
	var f provider.Findings
	s, err := p.freshInventory(ctx)
	if err != nil {
		f.Unknown(provider.Permission, "privileges", err.Error())
		return f
	}
	// check takes the result of a lookup, adds findings about the privileges on that object, and reports whether the object was found.
	check := func(kind string, o object, err error) bool {
		if err == nil {
			err = p.checkPrivileges(ctx, &f, kind, o)
		}
		if err != nil {
			f.Unknown(provider.Permission, "privileges on the "+kind, err.Error())
		}
		return o.properties != nil
	}
	check("folder", s.inventory[s.folder], nil)
	template, err := p.templateFor(ctx, s, w, &provisionrv1.Offer{})
	hasTemplate := check("template", template, err)
	store, err := p.datastore(s)
	hasStore := check("datastore", store, err)
	group, err := s.portGroup(w.GetNetwork().GetSpec().GetId())
	hasGroup := check("port group", group, err)
	choice := baseChoice(w.GetHardware(), template)
	if hasStore && hasGroup {
		choices, err := p.choicesInZones(s, w.GetPlacement().GetZones(), choice, store, group)
		if err != nil {
			check("resource pool", object{}, err)
		}
		for _, c := range choices {
			check("resource pool", s.inventory[resourcePoolOf(c)], nil)
		}
	}
	if hasStore && hasTemplate {
		missing, _ := p.countMissingMachines(ctx, s, w) // The caller reports listing errors.
		initialBytes, maxBytes := spaceNeeded(w, missing, choice, template)
		checkSpace(&f, store, initialBytes, maxBytes)
	}
	return f
}

func (p *Provider) checkPrivileges(ctx context.Context, f *provider.Findings, kind string, o object) error {
	ids := permissions.VSphere.At(kind).Names()
	where := fmt.Sprintf("%s %s (%s)", kind, o.name(), o.ref.Value)
	granted := map[string]bool{}
	err := p.api.do(ctx, "ask for the privileges on "+where, func(s *session) error {
		answer, err := methods.HasPrivilegeOnEntities(ctx, s, &types.HasPrivilegeOnEntities{
			This: *s.ServiceContent.AuthorizationManager, Entity: []ref{o.ref}, SessionId: s.key, PrivId: ids,
		})
		if err != nil {
			return err
		}
		for _, entity := range answer.Returnval {
			for _, privilege := range entity.PrivAvailability {
				granted[privilege.PrivId] = privilege.IsGranted
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, id := range ids {
		if granted[id] {
			f.OK(provider.Permission, id, "granted on "+where)
		} else {
			f.Missing(provider.Permission, id, "not granted on "+where, "add it to the account's role there")
		}
	}
	return nil
}

// checkSpace reports whether the datastore has initialBytes free. It warns if thin disks could outgrow the free space by growing to
// maxBytes.
func checkSpace(f *provider.Findings, store object, initialBytes, maxBytes int64) {
	const remedy = "free space on the datastore, or extend it"
	summary := get[types.DatastoreSummary](store, "summary")
	subject := "GiB on datastore " + store.name()
	switch {
	case !summary.Accessible:
		f.Missing(provider.Quota, subject, "the datastore is not accessible", "reconnect it to its hosts")
	case initialBytes <= summary.FreeSpace && maxBytes > summary.FreeSpace:
		f.Warn(provider.Quota, subject, fmt.Sprintf("%d free, and the disks can grow to %d", summary.FreeSpace/gib, inGiB(maxBytes)), remedy)
	default:
		f.Room(subject, summary.Capacity/gib-summary.FreeSpace/gib, summary.Capacity/gib, inGiB(initialBytes), remedy)
	}
}
