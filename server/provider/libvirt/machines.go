package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path"
	"time"

	"github.com/digitalocean/go-libvirt"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

func (p *hypervisor) List(ctx context.Context) iter.Seq2[provider.Instance, error] {
	return provider.ListAll(func() (all []provider.Instance, err error) {
		err = p.withSession(ctx, func(s *session) error {
			all, err = s.list()
			return err
		})
		return all, provider.Uncertain(err)
	})
}

func (s *session) list() (all []provider.Instance, err error) {
	// List volumes before domains, so that a machine launched in between does not appear as leftover volumes without a domain.
	volumes, err := s.volumes()
	if err != nil {
		return nil, err
	}
	domains, err := s.domains()
	if err != nil {
		return nil, err
	}
	for _, d := range domains {
		if d.machine == "" {
			continue
		}
		migrated, err := s.migrated(d.handle)
		if err != nil {
			return nil, err
		}
		state := provider.Stopped
		if d.active() || migrated {
			state = provider.Running
		}
		all = append(all, s.instance(d.machine, state, d.Metadata.Address))
	}
	var leftovers []provider.Instance
	for _, name := range volumes {
		leftovers = append(leftovers, s.instance(s.machineOf(name), provider.Stopped, ""))
	}
	return driver.WithLeftovers(all, leftovers), nil
}

func (p *hypervisor) Terminate(ctx context.Context, machine, _ string) error {
	return provider.Uncertain(p.withSession(ctx, func(s *session) error { return s.remove(ctx, machine) }))
}

// remove deletes a machine's domain and then its own volumes.
func (s *session) remove(ctx context.Context, machine string) error {
	if err := s.removeDomain(ctx, machine); err != nil {
		return err
	}
	// Refresh so that the console's rotated logs appear as volumes. Any log that is missed shows up in a later List as a leftover.
	if err := s.refresh(); err != nil {
		return err
	}
	volumes, err := s.volumes()
	for _, name := range volumes {
		if err == nil && machine != "" && s.machineOf(name) == machine {
			err = s.delete(ctx, name)
		}
	}
	return err
}

// removeDomain shuts down and deletes a machine's domain. It undefines the domain before destroying it, so that a delayed launch cannot
// start it again.
func (s *session) removeDomain(ctx context.Context, machine string) error {
	d, err := s.domainOf(machine)
	if d == nil {
		return err
	}
	if err := s.checkNotMigrated(d.handle); err != nil {
		return err
	}
	if err := s.shutDown(ctx, d); err != nil {
		return err
	}
	handle := d.handle
	const all = libvirt.DomainUndefineManagedSave | libvirt.DomainUndefineSnapshotsMetadata | libvirt.DomainUndefineCheckpointsMetadata
	// Either call fails if an earlier attempt has already made it, so success is judged by whether the domain is gone afterwards.
	undefineErr := s.api.DomainUndefineFlags(handle, all)
	destroyErr := s.api.DomainDestroy(handle)
	if _, err = s.api.DomainLookupByUUID(handle.UUID); err == nil {
		return errors.Join(fmt.Errorf("domain %s is still there", handle.Name), undefineErr, destroyErr)
	}
	return ignoreCodes(err, libvirt.ErrNoDomain)
}

// shutDown shuts a guest down cleanly if it may have written to a kept disk, which outlives it. Even mounting the disk is a write.
func (s *session) shutDown(ctx context.Context, d *domain) error {
	written := false
	for _, source := range d.Sources {
		if slot, _, _ := s.slotOf(path.Base(source.File)); slot != "" && d.active() && !written {
			_, _, writes, _, _, err := s.api.DomainBlockStats(d.handle, source.File)
			if _, fromLibvirt := errors.AsType[libvirt.Error](err); err != nil && !fromLibvirt {
				return err
			}
			written = err != nil || writes != 0
		}
	}
	if !written {
		return nil
	}
	return driver.Guest{
		Machine: d.machine, Poll: 250 * time.Millisecond, Log: s.Logger,
		Ask: func() error { return s.api.DomainShutdown(d.handle) },
		Off: func() (bool, error) {
			active, err := s.api.DomainIsActive(d.handle)
			return active == 0, ignoreCodes(err, libvirt.ErrNoDomain)
		},
	}.ShutDown(ctx)
}

// Prune does nothing. A machine cannot have duplicates, because its domain's UUID is fixed and UUIDs are unique on a host.
func (p *hypervisor) Prune(context.Context, string, string) error { return nil }

// onDomain calls f with a machine's domain, or returns NotFound.
func (p *hypervisor) onDomain(ctx context.Context, machine string, f func(*session, libvirt.Domain) error) error {
	return p.withSession(ctx, func(s *session) error {
		handle, err := s.api.DomainLookupByUUID(s.domainUUID(machine))
		if hasCode(err, libvirt.ErrNoDomain) {
			return errorf(provider.NotFound, "machine %s has no domain", machine)
		} else if err != nil {
			return err
		}
		return f(s, handle)
	})
}

func (p *hypervisor) Restart(ctx context.Context, machine, _ string) error {
	return p.onDomain(ctx, machine, func(s *session, handle libvirt.Domain) error { return s.api.DomainReset(handle, 0) })
}

func (p *hypervisor) Console(ctx context.Context, machine, _ string) (text string, err error) {
	err = p.onDomain(ctx, machine, func(s *session, handle libvirt.Domain) error {
		name := s.volumeName(machine, consoleVolume)
		length, err := s.length(name)
		if hasCode(err, libvirt.ErrNoStorageVol) {
			text = "this host keeps no log of the console; on it, run: virsh console " + handle.Name + "\n"
			return nil
		} else if err != nil || length == 0 {
			return err
		}
		tail := min(length, provider.ConsoleLimit)
		content, err := s.download(ctx, name, length-tail, tail)
		text = provider.ConsoleTail(string(content), provider.ConsoleLimit)
		return err
	})
	return text, err
}
