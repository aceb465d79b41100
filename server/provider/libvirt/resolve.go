package main

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"libvirt.org/go/libvirtxml"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

const (
	// The architecture of all machines, as Go and libvirt name it.
	architecture, guestArchitecture = "amd64", "x86_64"
	defaultMemoryMiB                = 1024

	emulationWarning = "the host offers no KVM: machines are emulated, and take minutes to boot"
	memoryHint       = "stop other domains, or raise the setting memoryMib to overcommit"
)

// Resolve checks a wish, which is a pool's requirements for its machines, against the host, and offers a single choice.
func (p *hypervisor) Resolve(ctx context.Context, w *provisionrv1.Wish) (offer *provisionrv1.Offer, err error) {
	if field := unsupportedField(w); field != "" {
		return nil, invalid("%s is not supported: remove it", field)
	}
	err = p.withSession(ctx, func(s *session) error {
		offer, err = s.resolve(w)
		return err
	})
	return offer, err
}

// unsupportedField returns a field of the wish that libvirt has no equivalent for, or "".
func unsupportedField(w *provisionrv1.Wish) string {
	h, image := w.GetHardware(), w.GetImage()
	placement := proto.CloneOf(cmp.Or(w.GetPlacement(), &provisionrv1.Placement{}))
	placement.Spread = nil // There is one zone.
	hasOtherOptions := func(d *provisionrv1.Disk) bool {
		return !proto.Equal(d, &provisionrv1.Disk{SizeGib: d.GetSizeGib(), Keep: d.GetKeep()})
	}
	switch {
	case w.GetSpot() != nil:
		return "spot"
	case proto.Size(placement) > 0:
		return "placement"
	case len(h.GetTypes()) > 0:
		return "hardware.types"
	case cmp.Or(h.GetArchitecture(), architecture) != architecture:
		return "an architecture other than " + architecture
	case proto.Size(h.GetRootDisk()) > 0:
		return "hardware.rootDisk"
	case slices.ContainsFunc(h.GetDisks(), hasOtherOptions):
		return "an option of hardware.disks other than sizeGib and keep"
	case image.GetParameter()+image.GetFamily()+image.GetOwner() != "":
		return "an image's parameter, family or owner"
	}
	return ""
}

func (s *session) resolve(w *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	n, err := s.findNetwork(w.GetNetwork().GetSpec())
	if err != nil {
		return nil, err
	}
	domains, err := s.domains()
	if err != nil {
		return nil, err
	}
	c := &provisionrv1.Choice{
		Architecture: architecture, Network: n.id, PriceClass: "own host",
		Cpus: cmp.Or(w.GetHardware().GetCpus(), 1), MemoryMib: memoryOf(w),
	}
	if c.Image, err = s.findImage(w, domains); err != nil {
		return nil, err
	}
	if c.Extra, err = s.choiceExtras(); err != nil {
		return nil, err
	}
	used, limit, err := s.memory(domains)
	if err != nil {
		return nil, err
	}
	if needed := additionalMemory(w, domains); needed > 0 && used+needed > limit {
		return nil, errorf(provider.QuotaExceeded, "the host's domains have %d of %d MiB, and %d more are needed: %s",
			used, limit, needed, memoryHint)
	}
	offer := &provisionrv1.Offer{Choices: []*provisionrv1.Choice{c}}
	if c.Extra[domainTypeKey] != "kvm" {
		offer.Warnings = append(offer.Warnings, emulationWarning)
	}
	if why := n.whyNoPackages(); why != "" {
		offer.Warnings = append(offer.Warnings, why)
	}
	return offer, nil
}

// choiceExtras derives the values of Choice.extra from the host's capabilities (libvirt.org/formatcaps.html).
func (s *session) choiceExtras() (map[string]string, error) {
	var caps libvirtxml.Caps
	text, err := s.api.ConnectGetCapabilities()
	if err == nil {
		err = caps.Unmarshal(text)
	}
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(caps.Guests, func(g libvirtxml.CapsGuest) bool { return g.OSType == "hvm" && g.Arch.Name == guestArchitecture })
	if at < 0 {
		return nil, invalid("the host cannot run %s guests: install qemu-system-x86 there", guestArchitecture)
	}
	extra := map[string]string{domainTypeKey: "qemu"}
	if slices.ContainsFunc(caps.Guests[at].Arch.Domains, func(d libvirtxml.CapsGuestDomain) bool { return d.Type == "kvm" }) {
		extra[domainTypeKey] = "kvm"
	}
	// SELinux may keep virtlogd out of a storage pool, and the domain would then not start.
	if !slices.ContainsFunc(caps.Host.SecModel, func(m libvirtxml.CapsHostSecModel) bool { return m.Name == "selinux" }) {
		extra[consoleKey] = "yes"
	}
	return extra, nil
}

// memory returns the memory assigned to the domains and the limit on that total, in MiB. The plugin enforces the limit because libvirt
// would let the host run out of memory, and the kernel would then kill a guest. Provisionr's domains, of any cluster, are counted as
// soon as they are defined; other domains only while they are active.
func (s *session) memory(domains []*domain) (used, limit uint64, err error) {
	for _, d := range domains {
		if d.active() || strings.HasPrefix(d.handle.Name, ownPrefix) {
			used += d.MemoryKiB >> 10
		}
	}
	if s.memoryMiB > 0 {
		return used, s.memoryMiB, nil
	}
	_, kib, _, _, _, _, _, _, err := s.api.NodeGetInfo()
	return used, kib >> 10, err
}

func memoryOf(w *provisionrv1.Wish) uint32 {
	return cmp.Or(w.GetHardware().GetMemoryMib(), defaultMemoryMiB)
}

// additionalMemory returns the MiB needed for the pool's machines that do not exist yet.
func additionalMemory(w *provisionrv1.Wish, domains []*domain) uint64 {
	missing := int(w.GetCount())
	for _, d := range domains {
		if d.machine != "" && d.Metadata.tag(provider.TagPool) == w.GetPool() {
			missing--
		}
	}
	return uint64(max(0, missing)) * uint64(memoryOf(w))
}
