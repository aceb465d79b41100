package state

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// imageSettings is a PoolSpec or a MachineSpec.
type imageSettings interface {
	GetOs() *provisionrv1.OperatingSystem
	GetHardware() *provisionrv1.Hardware
	GetImage() *provisionrv1.Image
}

// SelectorOf returns what decides the image of a pool or machine at a provider. It returns nil if there is nothing to pin: the image is
// given by its ID, or comes from a server's own host.
func (s *Snapshot) SelectorOf(provider string, of imageSettings) *provisionrv1.ImageSelector {
	if s.FeatureLevel() < LevelImages || of.GetImage().GetId() != "" || spec.OnHost(s.Provider(provider)) {
		return nil
	}
	selector := &provisionrv1.ImageSelector{Provider: provider, Os: of.GetOs(), Architecture: cmp.Or(of.GetHardware().GetArchitecture(), "amd64")}
	if proto.Size(of.GetImage()) > 0 {
		selector.Image = of.GetImage()
	}
	return selector
}

// WishOf returns a pool's requirements for no machine in particular, so that no quota stands in the way of an offer.
func (s *Snapshot) WishOf(p *provisionrv1.Pool, network *provisionrv1.Network) *provisionrv1.Wish {
	spec := p.GetSpec()
	return &provisionrv1.Wish{
		ClusterId: s.Cluster().GetId(), Pool: p.GetMetadata().GetName(), Os: spec.GetOs(), Hardware: spec.GetHardware(), Image: spec.GetImage(),
		Placement: spec.GetPlacement(), Spot: spec.GetSpot(), Network: network,
	}
}

// StoredImage returns the index in Pool.images of a selector's image, or -1.
func StoredImage(p *provisionrv1.Pool, selector *provisionrv1.ImageSelector) int {
	return slices.IndexFunc(p.GetImages(), func(i *provisionrv1.PinnedImage) bool { return proto.Equal(i.GetSelector(), selector) })
}

// PinnedImage returns the image that a pool's new machines get for a selector, or nil. If none is stored, as after an upgrade, it is
// that of the latest machine that has served.
func (s *Snapshot) PinnedImage(p *provisionrv1.Pool, selector *provisionrv1.ImageSelector) *provisionrv1.PinnedImage {
	if selector == nil {
		return nil
	}
	if i := StoredImage(p, selector); i >= 0 {
		return p.GetImages()[i]
	}
	// Adopted machines have no image, so none is ever stored, and each launch would search the pool.
	if spec.Traits(s.Provider(selector.GetProvider())).GetNetworks() == provisionrv1.ProviderTraits_NETWORKS_ADOPTED {
		return nil
	}
	var latest *provisionrv1.MachineStatus
	for m := range s.MachinesOf(p.GetMetadata().GetName()) {
		status := m.GetStatus()
		// The records of a deleted pool of the same name stay for a while.
		own := !m.GetMetadata().GetCreated().AsTime().Before(p.GetMetadata().GetCreated().AsTime())
		later := latest == nil || status.GetLaunchedAt().AsTime().After(latest.GetLaunchedAt().AsTime())
		if p != nil && own && later && Served(m) && proto.Equal(s.SelectorOf(m.GetSpec().GetProvider(), m.GetSpec()), selector) {
			latest = status
		}
	}
	return ImageOf(selector, latest.GetLaunch().GetChoice())
}

// ImageOf returns the image of the first choice, or nil if there is none.
func ImageOf(selector *provisionrv1.ImageSelector, choices ...*provisionrv1.Choice) *provisionrv1.PinnedImage {
	if selector == nil || len(choices) == 0 || choices[0].GetImage() == "" {
		return nil
	}
	return &provisionrv1.PinnedImage{Selector: selector, Id: choices[0].GetImage(), Name: choices[0].GetImageName()}
}

// WithNewest returns a copy of a pinned image that reports newest if that is another.
func WithNewest(pinned, newest *provisionrv1.PinnedImage) *provisionrv1.PinnedImage {
	out := &provisionrv1.PinnedImage{Selector: pinned.GetSelector(), Id: pinned.GetId(), Name: pinned.GetName()}
	if newest.GetId() != pinned.GetId() {
		out.NewerId, out.NewerName = newest.GetId(), newest.GetName()
	}
	return out
}

// NewerImage tells a pool's operator about a newer image, or returns "".
func NewerImage(pool string, i *provisionrv1.PinnedImage) string {
	if i.GetNewerId() == "" {
		return ""
	}
	return fmt.Sprintf("there is a newer image, %s; new machines get %s until you run `provisionr rollout image %s`",
		Named(i.GetNewerName(), i.GetNewerId()), Named(i.GetName(), i.GetId()), pool)
}

// Named returns "name (id)", or just one if they are equal or the other is empty.
func Named(name, id string) string {
	if name == "" || id == "" || name == id {
		return cmp.Or(id, name)
	}
	return name + " (" + id + ")"
}
