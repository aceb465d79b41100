package azure

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// The keys of Choice.extra, in which Resolve passes Azure-specific values to Launch.
const (
	extraController = "disk_controller"
	// extraPlan is the image's marketplace plan, as PUBLISHER:PRODUCT:NAME.
	extraPlan = "plan"
	// extraImageGiB is the image's size, which is the minimum size of the root disk.
	extraImageGiB = "image_gib"
	// extraSecurity is set for an image that boots only with one type of security.
	extraSecurity = "security_type"
)

const raiseQuota = "request more under Quotas in the Azure portal, or with `az quota update`"

// Resolve implements provider.Provider. It validates a pool's requirements (a wish) and returns an offer: the combinations of VM size,
// zone, image and subnet that meet them, in order of preference.
func (p *Provider) Resolve(ctx context.Context, w *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	sizes, err := p.sizes(ctx)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(checkZones(w, sizes), checkDisks(w.GetHardware())); err != nil {
		return nil, err
	}
	if err := p.checkPlacement(ctx, w.GetPlacement()); err != nil {
		return nil, err
	}
	subnet, err := p.subnetFor(ctx, w)
	if err != nil {
		return nil, err
	}
	image, err := p.resolveImage(ctx, w)
	if err != nil {
		return nil, err
	}
	termsWarning, err := p.checkTerms(ctx, image)
	if err != nil {
		return nil, err
	}
	groups, err := p.securityGroupIDs(ctx, w.GetPool(), subnet.network)
	if err != nil {
		return nil, err
	}
	offer, err := p.offerWithinQuota(ctx, offerInputs{wish: w, image: image, sizes: sizes})
	if err != nil {
		return nil, err
	}
	for _, c := range offer.GetChoices() {
		c.Network, c.Subnet, c.Groups = subnet.network, subnet.id, groups
	}
	if w.GetBakes() && len(w.GetHardware().GetTypes()) == 0 {
		offer.Notes = append(offer.Notes, "sizes need a SCSI controller, so machines from the baked image prefer "+offer.Choices[0].GetType())
	}
	if termsWarning != "" {
		offer.Warnings = append(offer.Warnings, termsWarning)
	}
	switch how, ok, err := p.outboundRoute(ctx, w, subnet); {
	case err != nil:
		offer.Warnings = append(offer.Warnings, "machines may have no way out to their packages: "+err.Error())
	case !ok:
		offer.Warnings = append(offer.Warnings, "machines will have no way out to their packages, because "+how+": "+routeRemedy)
	}
	if gib := w.GetHardware().GetDiskGib(); gib > 0 && gib < image.sizeGiB() {
		offer.Notes = append(offer.Notes, fmt.Sprintf("the root disk gets the image's %d GiB instead of %d", image.sizeGiB(), gib))
	}
	return offer, nil
}

// checkZones returns Invalid if w names a zone in which no VM size is available to the subscription.
func checkZones(w *provisionrv1.Wish, sizes []size) error {
	var known []string
	for _, s := range sizes {
		known = append(known, s.zones...)
	}
	slices.Sort(known)
	known = slices.DeleteFunc(slices.Compact(known), func(zone string) bool { return zone == "" })
	_, err := driver.Zones(w.GetPlacement().GetZones(), known)
	return err
}

// checkPlacement returns Invalid if the placement group or the identity does not exist.
func (p *Provider) checkPlacement(ctx context.Context, placement *provisionrv1.Placement) error {
	for _, r := range []struct{ field, name, resourceType, version string }{
		{"placement.group", placement.GetGroup(), proximityType, computeAPI},
		{"placement.identity", placement.GetIdentity(), identityType, "2023-01-31"},
	} {
		if r.name == "" {
			continue
		}
		if err := p.get(ctx, r.field+" "+r.name, p.idOf(r.resourceType, r.name), r.version, &struct{}{}); err != nil {
			return provider.InvalidIfMissing(err)
		}
	}
	return nil
}

// diskType returns a disk's type. The default is one that every size can attach.
func diskType(d *provisionrv1.Disk) string { return cmp.Or(d.GetType(), "StandardSSD_LRS") }

func isPremium(diskType string) bool { return !strings.HasPrefix(diskType, "Standard") }

// The limits of disks ("Azure managed disk types"). The throughput is that of the fastest type.
const maxRootGiB, maxDataGiB, maxThroughput = 4095, 32767, 10000

// adjustableDisks has the limits of the types whose performance can be set.
var adjustableDisks = map[string]struct{ gib, iops uint32 }{"PremiumV2_LRS": {65536, 80000}, "UltraSSD_LRS": {65536, 400000}}

// checkDisks returns Invalid for options that Azure refuses ("Azure managed disk types").
func checkDisks(h *provisionrv1.Hardware) error {
	if h.GetDiskGib() > maxRootGiB {
		return invalid("hardware.diskGib: a root disk has at most %d GiB, not %d: put the data on hardware.disks", maxRootGiB, h.GetDiskGib())
	}
	var known []string
	for _, t := range armcompute.PossibleStorageAccountTypesValues() {
		known = append(known, string(t))
	}
	for n, d := range provider.AllDisks(h) {
		limits, adjustable := adjustableDisks[diskType(d)]
		maxGiB := cmp.Or(limits.gib, maxDataGiB)
		switch {
		case !slices.Contains(known, diskType(d)):
			return invalid("there is no disk type %q%s", diskType(d), provider.SuggestOrList(diskType(d), known))
		// Disk 0 is the root disk.
		case adjustable && n == 0:
			return invalid("machines cannot boot from %s: choose another rootDisk.type", diskType(d))
		case !adjustable && d.GetIops()+d.GetThroughputMibps() > 0:
			return invalid("only data disks of the types PremiumV2_LRS and UltraSSD_LRS take iops and throughputMibps")
		case n > 0 && d.GetSizeGib() > maxGiB:
			return invalid("hardware.disks[%d].sizeGib: a disk of type %s has at most %d GiB, not %d", n-1, diskType(d), maxGiB, d.GetSizeGib())
		case d.GetIops() > limits.iops:
			return invalid("hardware.disks[%d].iops: a disk of type %s has at most %d, not %d", n-1, diskType(d), limits.iops, d.GetIops())
		case d.GetThroughputMibps() > maxThroughput:
			return invalid("hardware.disks[%d].throughputMibps: no disk has more than %d", n-1, maxThroughput)
		case d.GetKey() != "" && !strings.Contains(strings.ToLower(d.GetKey()), "/microsoft.compute/diskencryptionsets/"):
			return invalid("a disk's key must be the resource ID of a disk encryption set")
		}
	}
	return nil
}

// offerInputs contains the data from which an offer is computed.
type offerInputs struct {
	wish   *provisionrv1.Wish
	image  image
	sizes  []size
	quotas map[string]usage
}

// offerWithinQuota returns the sizes and zones for a wish that the quotas allow.
func (p *Provider) offerWithinQuota(ctx context.Context, m offerInputs) (offer *provisionrv1.Offer, err error) {
	if m.quotas, err = p.quotas(ctx); err != nil {
		return nil, err
	}
	count := int64(max(1, m.wish.GetCount()))
	if offer, err = m.offer(count); provider.KindOf(err) != provider.QuotaExceeded || count == 1 {
		return offer, err
	}
	// The quota is too small for the whole pool, but existing machines are already included in its usage. Retry with only the missing
	// machines.
	if count, err = p.countMissingMachines(ctx, m.wish); err != nil {
		return nil, err
	}
	return m.offer(count)
}

// countMissingMachines returns how many of the machines that w requests do not exist yet. If listing fails, it counts all as missing.
func (p *Provider) countMissingMachines(ctx context.Context, w *provisionrv1.Wish) (int64, error) {
	vms, err := p.listVMs(ctx)
	return driver.Missing(w, vms, func(vm armcompute.VirtualMachine) string { return tag(vm.Tags, provider.TagPool) }), err
}

// offer returns the choices for count more machines. In a new subscription most VM families have no quota. So if the wish names no
// types, offer picks among the sizes that have quota, except those that cost at least twice as much as the best fit.
func (m offerInputs) offer(count int64) (*provisionrv1.Offer, error) {
	w, h := m.wish, m.wish.GetHardware()
	sizeByName := map[string]size{}
	var all []provider.MachineType
	for _, s := range m.sizes {
		sizeByName[s.name] = s
		all = append(all, s.machineType(w, m.image))
	}
	best, err := provider.PickTypes(all, h)
	if err != nil {
		return nil, invalid("%w", err)
	}
	offer := &provisionrv1.Offer{}
	var firstShortage string
	for _, spot := range provider.SpotOrder(w) {
		shortage := func(t provider.MachineType) string {
			return driver.Shortage(sizeByName[t.Name].quotaNeeds(m.quotas, spot), count)
		}
		unavailable := func(t provider.MachineType) bool {
			lacksSpot := spot && !sizeByName[t.Name].has("LowPriorityCapable")
			return lacksSpot || shortage(t) != ""
		}
		picked := slices.DeleteFunc(slices.Clone(best), unavailable)
		if len(h.GetTypes()) == 0 {
			left := slices.DeleteFunc(slices.Clone(all), func(t provider.MachineType) bool { return t.Cost >= 2*best[0].Cost || unavailable(t) })
			picked, _ = provider.PickTypes(left, h) // none may be left
		}
		for _, t := range best {
			firstShortage = cmp.Or(firstShortage, shortage(t))
		}
		for _, t := range picked {
			m.addChoices(offer, sizeByName[t.Name], t, spot)
		}
	}
	if len(offer.Choices) == 0 {
		return nil, provider.Errorf(provider.QuotaExceeded, "azure: the region's quota is too small: %s; %s", firstShortage, raiseQuota)
	}
	fellBackToOnDemand := w.GetSpot() != nil && !offer.Choices[0].GetSpot()
	switch {
	// Warn about the quota only if the pool names its types, or gets on-demand machines instead of the spot machines that it wants.
	case firstShortage != "" && (len(h.GetTypes()) > 0 || fellBackToOnDemand):
		offer.Warnings = append(offer.Warnings, "the region's quota does not allow every choice: "+firstShortage)
	case len(h.GetTypes()) == 0:
		offer.Notes = append(offer.Notes, "no hardware.types: using the smallest sizes that suit the image and have quota")
	}
	return offer, nil
}

// addChoices adds to the offer one choice for each usable zone of a size, and records the disk types that the size cannot attach as
// misfits.
func (m offerInputs) addChoices(offer *provisionrv1.Offer, s size, t provider.MachineType, spot bool) {
	extra := map[string]string{extraImageGiB: fmt.Sprint(m.image.sizeGiB())}
	// Azure rejects a disk controller type for VMs of Hyper-V generation 1.
	if m.image.HyperVGeneration == "V2" {
		extra[extraController] = s.controller(m.image)
	}
	if plan := m.image.Plan; plan.Name != "" {
		extra[extraPlan] = plan.Publisher + ":" + plan.Product + ":" + plan.Name
	}
	if security := m.image.feature("SecurityType"); security == string(armcompute.SecurityTypesTrustedLaunch) {
		extra[extraSecurity] = security
	}
	if s.number("MaxResourceVolumeMB") > 0 {
		extra[provider.ExtraTemporaryDisk] = "/mnt"
	}
	offered := driver.Type{MachineType: t, Places: driver.Places(s.zonesFor(m.wish)), Extra: extra}
	offer.Choices = append(offer.Choices, offered.Choices(m.wish, &provisionrv1.Choice{Image: m.image.id, ImageName: m.image.id}, spot)...)
	for _, disk := range armcompute.PossibleStorageAccountTypesValues() {
		if isPremium(string(disk)) && !s.has("PremiumIO") {
			offer.Misfits = append(offer.Misfits, &provisionrv1.Misfit{Type: t.Name, DiskType: string(disk)})
		}
	}
}
