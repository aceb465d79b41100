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

// SelectorOf returns the settings that select the image of a pool or machine at a provider. A pool pins the image that a selector
// resolves to, so that all its machines get the same one. SelectorOf returns nil if there is nothing to pin, because the image is given
// by ID or comes from a server's own host.
func (s *Snapshot) SelectorOf(provider string, settings imageSettings) *provisionrv1.ImageSelector {
	if settings.GetImage().GetId() != "" || spec.OnHost(s.Provider(provider)) {
		return nil
	}
	selector := &provisionrv1.ImageSelector{Provider: provider, Os: settings.GetOs(),
		Architecture: cmp.Or(settings.GetHardware().GetArchitecture(), "amd64")}
	if proto.Size(settings.GetImage()) > 0 {
		selector.Image = settings.GetImage()
	}
	return selector
}

// WishOf returns the request with which to ask a provider what it can launch for a pool, such as instance types and images. The request
// is for zero machines, so that an exhausted quota does not prevent an answer.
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

// PinnedImage returns the image that a pool's new machines get for a selector, or nil. If none is stored, as after an upgrade, it
// returns the image of the most recently launched machine that has been in service. Baked images do not count, because they get deleted.
func (s *Snapshot) PinnedImage(p *provisionrv1.Pool, selector *provisionrv1.ImageSelector) *provisionrv1.PinnedImage {
	if selector == nil {
		return nil
	}
	if i := StoredImage(p, selector); i >= 0 {
		return p.GetImages()[i]
	}
	// Adopted machines have no image, so none is ever stored. Return early, or each launch would scan the whole pool.
	if spec.Traits(s.Provider(selector.GetProvider())).GetNetworks() == provisionrv1.ProviderTraits_NETWORKS_ADOPTED {
		return nil
	}
	var latest *provisionrv1.MachineStatus
	for m := range s.MachinesOf(p.GetMetadata().GetName()) {
		status := m.GetStatus()
		// Skip the leftover records of a deleted pool that had the same name. A live machine is older than its pool if both were lost
		// in a restore, and the pool was applied again.
		own := status.GetPhase() != provisionrv1.Phase_PHASE_GONE ||
			!m.GetMetadata().GetCreated().AsTime().Before(p.GetMetadata().GetCreated().AsTime())
		later := latest == nil || status.GetLaunchedAt().AsTime().After(latest.GetLaunchedAt().AsTime())
		if p == nil || !own || !later || status.GetLaunch().GetBakedFrom() != "" {
			continue
		}
		if Served(m) && proto.Equal(s.SelectorOf(m.GetSpec().GetProvider(), m.GetSpec()), selector) {
			latest = status
		}
	}
	return ImageOf(selector, latest.GetLaunch().GetChoice())
}

// ImageOf returns the image of the first of a provider's launch options, or nil if there is none.
func ImageOf(selector *provisionrv1.ImageSelector, choices ...*provisionrv1.Choice) *provisionrv1.PinnedImage {
	if selector == nil || len(choices) == 0 || choices[0].GetImage() == "" {
		return nil
	}
	return &provisionrv1.PinnedImage{Selector: selector, Id: choices[0].GetImage(), Name: choices[0].GetImageName()}
}

// WithNewest returns a copy of pinned whose NewerId and NewerName describe newest, or are empty if newest is the same image.
func WithNewest(pinned, newest *provisionrv1.PinnedImage) *provisionrv1.PinnedImage {
	out := &provisionrv1.PinnedImage{Selector: pinned.GetSelector(), Id: pinned.GetId(), Name: pinned.GetName()}
	if newest.GetId() != pinned.GetId() {
		out.NewerId, out.NewerName = newest.GetId(), newest.GetName()
	}
	return out
}

// NewerImage returns a notice that a newer image than the pinned one is available, or "".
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
