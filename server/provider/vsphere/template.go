package vsphere

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/types"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

const (
	uuidPath    = "config.instanceUuid"
	devicesPath = "config.hardware.device"
)

// guestIDs maps each distribution to vSphere's guest OS identifier, with # as a placeholder for the release (the API's
// VirtualMachineGuestOsIdentifier).
var guestIDs = map[string]string{
	"debian": "debian#_64Guest", "rhel": "rhel#_64Guest", "amzn": "amazonlinux3_64Guest",
	"ubuntu": "ubuntu64Guest", "fedora": "fedora64Guest", "rocky": "rockylinux_64Guest", "almalinux": "almalinux_64Guest",
}

// systemInName finds a distribution and its version in names such as debian12, rocky-linux-9.4 and ubuntu-noble-24.04-cloudimg.
var systemInName = regexp.MustCompile(`(debian|ubuntu|fedora|rocky|alma|rhel|amzn)(?:linux)?(?:(?:[-_ ]+[a-z]+)*[-_ ]+)?(\d+)(?:\.(\d+))?`)

// osMatch says how well a template matches a requested operating system.
type osMatch int

const (
	noMatch osMatch = iota
	// sameDistribution means that the distribution matches and the template's release is unknown.
	sameDistribution
	sameRelease
)

// matchOS compares a template with os. The template's name takes precedence over its guest OS identifier, which is often only the
// closest option that the vCenter offers. For example, a template "Debian 12" with debian11_64Guest matches Debian 12, not 11.
func matchOS(name, guestID string, os *provisionrv1.OperatingSystem) osMatch {
	if found := systemInName.FindStringSubmatch(strings.ToLower(name)); found != nil {
		distribution, major, minor := found[1], found[2], found[3]
		release := strings.ReplaceAll(os.GetRelease(), ".", "")
		if strings.HasPrefix(os.GetDistribution(), distribution) && (release == major || release == major+minor) {
			return sameRelease
		}
		return noMatch
	}
	wanted := guestIDs[os.GetDistribution()]
	switch {
	case wanted == "" || guestID != strings.ReplaceAll(wanted, "#", os.GetRelease()):
		return noMatch
	case strings.Contains(wanted, "#"):
		return sameRelease
	}
	return sameDistribution
}

// templateFor returns the datacenter's template for a pool's requirements (w): by image.id, by image.name, or else by operating system.
// In the last case it explains the selection in the offer's notes and warnings.
func (p *Provider) templateFor(ctx context.Context, s *datacenterView, w *provisionrv1.Wish, offer *provisionrv1.Offer) (object, error) {
	uuid, err := p.pickTemplate(ctx, s, w, offer)
	if err != nil {
		return object{}, err
	}
	return p.template(ctx, s, uuid)
}

func (p *Provider) pickTemplate(ctx context.Context, s *datacenterView, w *provisionrv1.Wish, offer *provisionrv1.Offer) (string, error) {
	if id := w.GetImage().GetId(); id != "" {
		return id, nil
	}
	all, err := p.readTree(ctx, "list the templates", get[ref](s.datacenter, "vmFolder"), types.PropertySpec{
		Type: "VirtualMachine", PathSet: []string{"name", "config.template", uuidPath, "config.guestId", "config.createDate"},
	})
	if err != nil {
		return "", err
	}
	all = slices.DeleteFunc(all, func(o object) bool { return !get[bool](o, "config.template") })
	if len(all) == 0 {
		return "", invalid("the account sees no template in datacenter %s: make one with cloud-init and open-vm-tools",
			s.datacenter.name())
	}
	slices.SortFunc(all, func(a, b object) int {
		newer := get[time.Time](b, "config.createDate").Compare(get[time.Time](a, "config.createDate"))
		return cmp.Or(newer, cmp.Compare(b.name(), a.name()), cmp.Compare(a.ref.Value, b.ref.Value))
	})
	if name := w.GetImage().GetName(); name != "" {
		return newestTemplateNamed(all, name)
	}
	return onlyTemplateFor(all, w.GetOs(), offer)
}

func newestTemplateNamed(newestFirst []object, name string) (string, error) {
	pattern := provider.Glob(name)
	var names []string
	for _, o := range newestFirst {
		if pattern.MatchString(o.name()) {
			return o.text(uuidPath), nil
		}
		names = append(names, o.name())
	}
	return "", invalid("there is no template %q%s", name, provider.Suggest(name, names))
}

// onlyTemplateFor returns the UUID of the template that best matches os. It returns Invalid rather than guess among several equally
// good matches, because one of them might be an unrelated appliance.
func onlyTemplateFor(all []object, os *provisionrv1.OperatingSystem, offer *provisionrv1.Offer) (string, error) {
	system := os.GetDistribution() + " " + os.GetRelease()
	for _, wanted := range []osMatch{sameRelease, sameDistribution} {
		matches := slices.DeleteFunc(slices.Clone(all), func(o object) bool {
			return matchOS(o.name(), o.text("config.guestId"), os) != wanted
		})
		switch {
		case len(matches) == 0:
			continue
		case len(matches) > 1:
			return "", invalid("more than one template may have %s: set image.name to one of %s", system, formatNames(matches))
		case wanted == sameDistribution:
			offer.Warnings = append(offer.Warnings,
				"nothing says that template "+matches[0].name()+" has "+system+": set image.name if it does")
		}
		offer.Notes = append(offer.Notes, "template "+matches[0].name()+" is the only one for "+system)
		return matches[0].text(uuidPath), nil
	}
	return "", invalid("no template has %s in its name or as its guest system: make one, or set image.name to one of %s",
		system, formatNames(all))
}

// template returns the template with an instance UUID, or Invalid.
func (p *Provider) template(ctx context.Context, s *datacenterView, uuid string) (object, error) {
	found, err := p.findByUUID(ctx, s, uuid)
	if err != nil {
		return object{}, err
	}
	if found == nil {
		return object{}, invalid("no template in datacenter %s has the instance UUID %s", s.datacenter.name(), uuid)
	}
	t, err := p.read(ctx, "read the template", *found, "name", "config.template", uuidPath, devicesPath, "config.vAppConfig",
		"config.hardware.numCPU", "config.hardware.numCoresPerSocket", "config.hardware.memoryMB", "summary.storage.committed")
	switch {
	case err != nil:
		return t, err
	case !get[bool](t, "config.template"):
		return t, invalid("%s is a virtual machine: convert it to a template", t.name())
	case len(devicesOf(t).disks()) == 0:
		return t, invalid("template %s has no disk", t.name())
	}
	return t, nil
}

// findByUUID returns the virtual machine or template with an instance UUID, in any folder of the datacenter, or nil.
func (p *Provider) findByUUID(ctx context.Context, s *datacenterView, uuid string) (*ref, error) {
	found, err := call(ctx, p, "look for a virtual machine", methods.FindByUuid, &types.FindByUuid{
		This: *s.services.SearchIndex, Datacenter: &s.datacenter.ref, Uuid: uuid, VmSearch: true, InstanceUuid: new(true),
	})
	if err != nil {
		return nil, err
	}
	return found.Returnval, nil
}
