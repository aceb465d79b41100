package reconcile

import (
	"context"
	"slices"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// sourceTimeout limits the listing of disks at the provider from which data will be copied.
const sourceTimeout = 10 * time.Second

// setDiskSizes raises the sizes of a launch request's kept disks, which outlive machines, because the real disks may be larger than the
// manifest says. existing lists the slot's disks at the provider.
//
// A disk that is attached again keeps its current size. If the machine replaces a machine at another provider, a disk that will receive
// a copy gets the size of the original. For example, if the manifest says 10 GiB and the original has 50, the request asks for 50.
func (c executor) setDiskSizes(ctx context.Context, s *state.Snapshot, request *provisionrv1.LaunchRequest, existing []*provisionrv1.KeptDisk) {
	if len(request.GetKeptDisks()) == 0 {
		return
	}
	raise := func(number, gib uint32) {
		disk := request.Hardware.Disks[number-1]
		disk.SizeGib = max(disk.SizeGib, gib)
	}
	for _, d := range existing {
		if d.GetSet() == request.GetDiskSet() && slices.Contains(request.GetKeptDisks(), d.GetNumber()) {
			raise(d.GetNumber(), d.GetSizeGib())
		}
	}
	replacement := replace.By(s, s.Machine(request.GetMachineId()))
	if !replacement.Copies {
		return
	}
	originals, err := c.sourceDisks(ctx, replacement.From, request.GetSlot())
	if err != nil {
		// The provider's outage may be the reason for the move.
		c.Logger.Warn("cannot list the disks to be copied; using their recorded sizes", "slot", request.GetSlot(), "error", err)
	}
	old := s.Machine(s.Slot(request.GetSlot()).GetHolder())
	for _, d := range replacement.With(replace.Copied) {
		raise(d.Onto, replacement.CopyGib(s, old, d, replacement.RealGib(s, old, d.Number, originals)))
	}
}

func (c executor) sourceDisks(ctx context.Context, providerName, slot string) ([]*provisionrv1.KeptDisk, error) {
	ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
	defer cancel()
	p, err := c.provider(ctx, providerName)
	if err != nil {
		return nil, err
	}
	return provider.KeptDisks(ctx, p, slot)
}
