package main

import (
	"cmp"
	"context"
	"fmt"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Check implements provider.Checker. It reports whether the host has the access rights, memory, storage and network route that the
// requested machines need.
func (p *hypervisor) Check(ctx context.Context, w *provisionrv1.Wish, _ *provisionrv1.Choice) []*provisionrv1.ProviderFinding {
	var findings provider.Findings
	for _, part := range []struct {
		topic, subject string
		check          func(s *session, w *provisionrv1.Wish, subject string, findings *provider.Findings) error
	}{
		{provider.Permission, "write access", (*session).checkWrite},
		{provider.Quota, "memory in MiB", (*session).checkMemory},
		{provider.Quota, "storage pool " + p.storage, (*session).checkStorage},
		{provider.Route, "to packages", (*session).checkRoute},
	} {
		err := p.withSession(ctx, func(s *session) error { return part.check(s, w, part.subject, &findings) })
		if provider.KindOf(err) == provider.Unauthorized {
			findings.Missing(part.topic, part.subject, err.Error(), "")
		} else if err != nil {
			findings.Unknown(part.topic, part.subject, err.Error())
		}
	}
	return findings
}

// checkWrite tests for write access by refreshing the storage pool, which is harmless but is denied to read-only connections.
func (s *session) checkWrite(_ *provisionrv1.Wish, subject string, findings *provider.Findings) error {
	err := s.refresh()
	if err == nil {
		findings.OK(provider.Permission, subject, "the connection is not read-only")
	}
	return err
}

func (s *session) checkMemory(w *provisionrv1.Wish, subject string, findings *provider.Findings) error {
	domains, err := s.domains()
	if err != nil {
		return err
	}
	used, limit, err := s.memory(domains)
	if err == nil {
		findings.Room(subject, int64(used), int64(limit), int64(additionalMemory(w, domains)), memoryHint)
	}
	return err
}

// checkStorage compares the free space with the disks' full size. A shortage is only a warning, because disks are thinly provisioned.
func (s *session) checkStorage(w *provisionrv1.Wish, subject string, findings *provider.Findings) error {
	_, _, _, available, err := s.api.StoragePoolGetInfo(s.pool)
	if err != nil {
		return err
	}
	gibPerMachine := uint64(cmp.Or(w.GetHardware().GetDiskGib(), defaultDiskGiB))
	for _, d := range w.GetHardware().GetDisks() {
		gibPerMachine += uint64(d.GetSizeGib())
	}
	totalGiB := gibPerMachine * uint64(w.GetCount())
	detail := fmt.Sprintf("%d GiB are free, and the disks can grow to %d", available/gib, totalGiB)
	if totalGiB > available/gib {
		findings.Warn(provider.Quota, subject, detail, "add space: a machine pauses when its disk cannot grow")
	} else {
		findings.OK(provider.Quota, subject, detail)
	}
	return nil
}

func (s *session) checkRoute(w *provisionrv1.Wish, subject string, findings *provider.Findings) error {
	n, err := s.findNetwork(w.GetNetwork().GetSpec())
	if err != nil {
		return err
	}
	if why := n.whyNoPackages(); why != "" {
		findings.Missing(provider.Route, subject, why, "")
	} else {
		findings.Unknown(provider.Route, subject, "libvirt does not know what lies beyond "+n.id+"; only a launch shows it")
	}
	return nil
}
