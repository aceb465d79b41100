package api

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// diskTimeout bounds the search for a kept disk and its deletion.
const diskTimeout = time.Minute

// deleteDisk deletes a kept disk and records an event. Given a slot instead of a disk, it only gives up the slot's data at the provider.
func (s *infraService) deleteDisk(ctx context.Context, req *provisionrv1.DeleteInfraRequest) (*provisionrv1.WriteResponse, error) {
	providerName, id, _ := strings.Cut(req.Name, "/")
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	if snapshot.DiskHome(id).GetProvider() == providerName && providerName != "" {
		return s.written(ctx, req.RequestId, releaseDisks(id, providerName))
	}
	if snapshot.Provider(providerName) == nil {
		return nil, notFound("provider", providerName)
	}
	p, err := s.desk.Provider(ctx, snapshot, providerName)
	if err != nil {
		return nil, diskError(req.Name, err)
	}
	ctx, cancel := context.WithTimeout(ctx, diskTimeout)
	defer cancel()
	disks, err := provider.KeptDisks(ctx, p, "")
	if err != nil {
		return nil, diskError(req.Name, err)
	}
	n := slices.IndexFunc(disks, func(d *provisionrv1.KeptDisk) bool { return d.GetId() == id })
	keeper, ok := p.(provider.DiskKeeper)
	if n < 0 || !ok {
		return nil, errs.New(errs.NotFound, "provider %s has no kept disk %q", providerName, id).WithHint("`provisionr audit cloud %s` lists its kept disks", providerName)
	}
	if err := keeper.DeleteKeptDisk(ctx, id); err != nil {
		return nil, diskError(req.Name, err)
	}
	slot, home := disks[n].GetSlot(), snapshot.DiskHome(disks[n].GetSlot())
	remains := func(d *provisionrv1.KeptDisk) bool {
		return d != disks[n] && d.GetSlot() == slot && d.GetSet() == home.GetSet() && d.GetNumber() > 0
	}
	if home.GetProvider() == providerName && !slices.ContainsFunc(disks, remains) {
		if _, err := s.write(ctx, "", releaseDisks(slot, providerName)); err != nil {
			return nil, err
		}
	}
	message := fmt.Sprintf("disk %s of %s was deleted, with all its data", req.Name, slot)
	return s.written(ctx, req.RequestId, recordEvent(&provisionrv1.Event{Reason: "DiskDeleted", Slot: slot, Message: message}))
}

func releaseDisks(slot, provider string) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_ReleaseDisks{ReleaseDisks: &raftlogv1.ReleaseDisks{Slot: slot, Provider: provider}}}
}

func diskError(name string, err error) error {
	if errs.Is(err, errs.Conflict) {
		return err // It names the wrong account and the remedy.
	}
	switch provider.KindOf(err) {
	case provider.Held:
		return errs.New(errs.Conflict, "cannot delete disk %s: %w", name, err).WithHint("the disk is in use: scale the pool down first")
	case provider.Unauthorized, provider.Invalid:
		return errs.New(errs.Conflict, "cannot delete disk %s: %w", name, err)
	}
	return errs.New(errs.Unavailable, "cannot delete disk %s: %w", name, err)
}
