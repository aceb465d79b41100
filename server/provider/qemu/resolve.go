package qemu

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"runtime"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/host/rootfs"
	"github.com/provisionr/provisionr/server/provider/qemu/image"
)

const (
	// architecture of all machines.
	architecture = "amd64"
	// Default sizes. The distribution boots in 512 MiB with room for its agent.
	defaultMemoryMiB = 512
	defaultDiskGiB   = 10
)

// defaultCPUs is two if the host has that many, because booting benefits from parallelism.
func defaultCPUs() uint32 { return uint32(min(2, runtime.NumCPU())) }

// Resolve implements provider.Provider. There are no machine types, spot capacity or prices. It returns QuotaExceeded if the pool's
// missing machines do not fit in the host's available memory.
func (p *Provider) Resolve(ctx context.Context, w *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	if provider.IsBaked(w.GetImage().GetId()) {
		return p.resolveBaked(ctx, w)
	}
	fail := func(err error) (*provisionrv1.Offer, error) {
		return nil, host.Unknown("cannot run virtual machines for pool "+w.GetPool()+": %w", err)
	}
	if err := image.Tools(); err != nil {
		return fail(err)
	}
	if p.config.Spec.GetGolden() {
		return fail(provider.Errorf(provider.Invalid,
			"provider %s: golden: machines cannot be started from a snapshot yet: remove it", p.config.Name))
	}
	if err := checkSupported(w.GetHardware(), w.GetImage(), w.GetOs()); err != nil {
		return fail(err)
	}
	accelerator, final, err := p.chooseAccelerator(ctx)
	if err != nil {
		return fail(err)
	}
	c := &provisionrv1.Choice{
		Architecture: architecture, Cpus: cpus(w.GetHardware()), MemoryMib: memory(w.GetHardware()), PriceClass: "this host, kvm",
	}
	if accelerator == tcg {
		c.PriceClass = "this host, emulated"
	}
	// Record the accelerator only if the choice is final. KVM is provisional until a test boot has shown that it works on this host.
	if final {
		c.Extra = map[string]string{provider.AcceleratorKey: accelerator}
	}
	if address := w.GetImage().GetUrl(); address != "" {
		c.Image, c.ImageName = w.GetImage().GetSha256(), redact(address)
	} else {
		release, _ := rootfs.Find(w.GetOs().GetDistribution(), w.GetOs().GetRelease())
		c.Image, c.ImageName = "debian-"+release.Number, "Debian "+release.Number+" from its packages"
	}
	running, err := p.countRunning(w.GetPool())
	if err != nil {
		return fail(err)
	}
	if more := int64(w.GetCount()) - running; more > 0 {
		free, err := availableMiB()
		if err != nil {
			return fail(err)
		}
		if each := int64(c.GetMemoryMib()) + overheadMiB(accelerator); more*each > free {
			return fail(provider.Errorf(provider.QuotaExceeded,
				"%d more machines of %d MiB need %d MiB of memory, and this host has %d MiB available",
				more, c.GetMemoryMib(), more*each, free))
		}
	}
	offer := &provisionrv1.Offer{Choices: []*provisionrv1.Choice{c}}
	if accelerator == tcg {
		offer.Warnings = append(offer.Warnings,
			"this host's processor has no virtualization that QEMU can use: machines are emulated, and take a minute to boot")
	}
	// The warning about a missing boot loader concerns only images that this host builds, not downloaded ones.
	if warning := image.NoLoader(); warning != "" && w.GetImage().GetUrl() == "" {
		offer.Warnings = append(offer.Warnings, warning)
	}
	return offer, nil
}

// redact removes what may be secret in an image's URL: user, password and query.
func redact(address string) string {
	if strings.HasPrefix(address, "/") {
		return address
	}
	u, err := url.Parse(address)
	if err != nil {
		return "(malformed URL)"
	}
	return u.Scheme + "://" + u.Host + cmp.Or(u.EscapedPath(), "/")
}

// checkSupported rejects hardware and images that this provider does not support.
func checkSupported(h *provisionrv1.Hardware, i *provisionrv1.Image, os *provisionrv1.OperatingSystem) error {
	invalid := func(format string, args ...any) error { return provider.Errorf(provider.Invalid, format, args...) }
	if runtime.GOARCH != architecture {
		return invalid("this host is %s, and virtual machines run on %s hosts", runtime.GOARCH, architecture)
	}
	if a := h.GetArchitecture(); a != "" && a != architecture {
		return invalid("architecture %s: virtual machines are %s", a, architecture)
	}
	if types := h.GetTypes(); len(types) > 0 {
		return invalid("hardware type %q: virtual machines have no types: set cpus, memoryMib and diskGib", types[0])
	}
	for _, d := range append([]*provisionrv1.Disk{h.GetRootDisk()}, h.GetDisks()...) {
		if d.GetEncrypted() || d.GetKey() != "" {
			return invalid("encrypted disks are not supported: disks are files, so encrypt the host's file system instead")
		}
	}
	if h.GetRootDisk().GetKeep() {
		return invalid("the root disk cannot be kept: every machine boots from the image; put the data on one of hardware.disks")
	}
	for n, d := range h.GetDisks() {
		if d.GetSizeGib() == 0 {
			return invalid("disk %d has no size", n+1)
		}
	}
	if i.GetUrl() == "" {
		if i.GetId() != "" || i.GetName() != "" || i.GetFamily() != "" || i.GetParameter() != "" {
			return invalid("the image must be given by url and sha256")
		}
		if _, ok := rootfs.Find(os.GetDistribution(), os.GetRelease()); !ok {
			return invalid("without an image of your own, by url and sha256, machines run %s, not %s %s",
				rootfs.Offered(), os.GetDistribution(), os.GetRelease())
		}
		return nil
	}
	if len(i.GetSha256()) != 64 {
		return invalid("the image at %s has no sha256", redact(i.GetUrl()))
	}
	return nil
}

func cpus(h *provisionrv1.Hardware) uint32 { return cmp.Or(h.GetCpus(), defaultCPUs()) }

func memory(h *provisionrv1.Hardware) uint32 { return cmp.Or(h.GetMemoryMib(), defaultMemoryMiB) }

// countRunning counts the machines of a pool that have a QEMU process.
func (p *Provider) countRunning(pool string) (int64, error) {
	ids, err := p.Machines.IDs()
	if err != nil {
		return 0, err
	}
	var n int64
	for _, id := range ids {
		request, err := p.Machines.Request(id)
		if err != nil || request.GetPool() != pool {
			continue // just removed, or in another pool
		}
		if stage, err := p.stage(id); err == nil && (stage == started || stage == paused) {
			n++
		}
	}
	return n, nil
}

// validate checks a request. Errors are of the kind Invalid.
func (p *Provider) validate(launch provider.LaunchRequest) (*launchOptions, error) {
	request := launch.Request
	id := request.GetMachineId()
	invalid := func(format string, args ...any) (*launchOptions, error) {
		return nil, provider.Errorf(provider.Invalid, "cannot launch machine "+id+": "+format, args...)
	}
	if err := p.config.CheckLaunch(launch); err != nil {
		return nil, err
	}
	if err := checkSupported(request.GetHardware(), request.GetImage(), request.GetOs()); err != nil {
		return invalid("%w", err)
	}
	if len(request.GetKeptDisks()) > 0 && !host.ValidID(request.GetSlot()) {
		return invalid("slot %q cannot have disks of its own", request.GetSlot())
	}
	if err := image.Tools(); err != nil {
		return nil, host.Unknown("cannot launch machine "+id+": %w", err)
	}
	network, address, err := p.Networks.Place(request)
	if err != nil {
		return invalid("%w", err)
	}
	seed, err := host.Seed(request, launch.UserData, address, network.Gateway, host.HardwareAddress(id))
	if err != nil {
		return invalid("%w", err)
	}
	h := request.GetHardware()
	o := &launchOptions{network: network, seed: seed, cpus: cpus(h), memoryMiB: memory(h), disk: int64(h.GetDiskGib()) << 30}
	// The default size is for built images only, not for an image that is downloaded from a URL.
	if o.disk == 0 && request.GetImage().GetUrl() == "" {
		o.disk = defaultDiskGiB << 30
	}
	for _, d := range h.GetDisks() {
		o.dataDisks = append(o.dataDisks, int64(d.GetSizeGib())<<30)
	}
	switch a := request.GetChoice().GetExtra()[provider.AcceleratorKey]; a {
	case "", kvm, tcg:
		o.accelerator = a
	default:
		return invalid("unknown accelerator %q", a)
	}
	return o, nil
}

// checkMemory returns NoCapacity if the host has too little memory available.
func (o *launchOptions) checkMemory() error {
	free, err := availableMiB()
	if err != nil {
		return provider.Errorf(provider.Unknown, "cannot read the host's memory: %w", err)
	}
	if need := int64(o.memoryMiB) + overheadMiB(o.accelerator); need > free {
		return provider.Errorf(provider.NoCapacity, "the machine needs %d MiB of memory, and this host has %d MiB available", need, free)
	}
	return nil
}

// ensureImage returns the image to boot from, building or downloading it when needed.
func (p *Provider) ensureImage(ctx context.Context, i *provisionrv1.Image, os *provisionrv1.OperatingSystem) (image.Image, error) {
	if i.GetUrl() == "" {
		release, _ := rootfs.Find(os.GetDistribution(), os.GetRelease()) // validated by checkSupported
		return p.builder.Ensure(ctx, release)
	}
	found, err := p.fetcher.Ensure(ctx, image.Source{URL: i.GetUrl(), SHA256: i.GetSha256()})
	if err != nil {
		return image.Image{}, fmt.Errorf("image %s: %w", redact(i.GetUrl()), err)
	}
	return found, nil
}
