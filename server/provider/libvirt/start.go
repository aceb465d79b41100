package main

import (
	"context"

	"github.com/digitalocean/go-libvirt"

	"github.com/provisionr/provisionr/server/provider"
)

// Start implements provider.Starter. libvirt restores a domain that was saved with virsh managedsave, and boots any other.
func (p *hypervisor) Start(ctx context.Context, machine, _ string) error {
	return p.onDomain(ctx, machine, func(s *session, handle libvirt.Domain) error {
		if err := s.checkNotMigrated(handle); err != nil {
			return err
		}
		return s.boot(handle)
	})
}

// boot starts a domain, and succeeds if it is already active.
func (s *session) boot(handle libvirt.Domain) error {
	err := s.api.DomainCreate(handle)
	if hasCode(err, libvirt.ErrOperationInvalid) {
		if active, _ := s.api.DomainIsActive(handle); active == 1 {
			return nil
		}
	}
	return err
}

// migrated reports whether a domain is shut off because it now runs on another host. libvirt forgets that when its daemon restarts.
func (s *session) migrated(handle libvirt.Domain) (bool, error) {
	if handle.ID >= 0 { // Only active domains have an ID.
		return false, nil
	}
	state, reason, err := s.api.DomainGetState(handle, 0)
	return state == int32(libvirt.DomainShutoff) && reason == int32(libvirt.DomainShutoffMigrated), ignoreCodes(err, libvirt.ErrNoDomain)
}

// checkNotMigrated returns Held for a migrated domain, which may still use its address and its volumes.
func (s *session) checkNotMigrated(handle libvirt.Domain) error {
	if migrated, err := s.migrated(handle); !migrated {
		return err
	}
	return errorf(provider.Held, "domain %s was migrated to another host and may still run: migrate it back, "+
		"or delete it there and run `virsh undefine %[1]s` on this provider's host", handle.Name)
}
