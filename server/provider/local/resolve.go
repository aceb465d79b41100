package local

import (
	"context"
	"runtime"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host/rootfs"
)

// Resolve implements provider.Provider. It offers a single choice, because containers have the host's architecture and no machine types
// or prices. The only images that can be requested are those that this provider has baked.
func (p *Provider) Resolve(_ context.Context, w *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	if a := w.GetHardware().GetArchitecture(); a != "" && a != runtime.GOARCH {
		return nil, provider.Errorf(provider.Invalid, "architecture %s: containers can only use the host's architecture, %s", a, runtime.GOARCH)
	}
	release, err := releaseOf(w.GetOs())
	if err != nil {
		return nil, err
	}
	id, name := w.GetImage().GetId(), "debian "+release.Number+" system container"
	if err := p.checkImage(id); err != nil {
		return nil, err
	}
	if id != "" {
		name += ", baked"
	}
	return &provisionrv1.Offer{Choices: []*provisionrv1.Choice{{
		Image: id, ImageName: name, Architecture: runtime.GOARCH,
		Cpus: w.GetHardware().GetCpus(), MemoryMib: w.GetHardware().GetMemoryMib(), PriceClass: "this host",
	}}}, nil
}

// releaseOf returns the Debian release for an operating system, or Invalid if it is not supported.
func releaseOf(os *provisionrv1.OperatingSystem) (rootfs.Release, error) {
	release, ok := rootfs.Find(os.GetDistribution(), os.GetRelease())
	if !ok {
		return release, provider.Errorf(provider.Invalid, "local machines run %s, not %s %s: change spec.os, or use qemu with an image or a cloud",
			rootfs.Offered(), os.GetDistribution(), os.GetRelease())
	}
	return release, nil
}
