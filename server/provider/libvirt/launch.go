package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/netip"
	"slices"

	"github.com/digitalocean/go-libvirt"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// defaultDiskGiB is the minimum size of a root disk whose size is not given.
const defaultDiskGiB = 10

func (p *hypervisor) Launch(ctx context.Context, launch provider.LaunchRequest) (provider.Instance, error) {
	r, machine := launch.Request, launch.Request.GetMachineId()
	if err := launch.Check(userDataLimit); err != nil {
		return provider.Instance{}, err
	}
	if !namePart.MatchString(machine) || !namePart.MatchString(r.GetSlot()) {
		return provider.Instance{}, invalid("cannot name volumes after machine %q of slot %q", machine, r.GetSlot())
	}
	seed, err := makeSeed(launch, p.hardwareAddress(machine))
	if err != nil {
		return provider.Instance{}, invalid("cannot launch machine %s: %w", machine, err)
	}
	err = p.withSession(ctx, func(s *session) error {
		d, err := s.domainOfAttempt(ctx, r)
		if err == nil && d == nil {
			d, err = s.define(ctx, r, seed)
		}
		if err != nil || d.active() {
			return err
		}
		return s.start(ctx, r, d.handle)
	})
	if err != nil {
		return provider.Instance{}, err
	}
	return p.instance(machine, provider.Running, r.GetAddress()), nil
}

func (p *hypervisor) instance(machine string, state provider.State, address string) provider.Instance {
	parsed, _ := netip.ParseAddr(address) // A machine of which only volumes remain has no address.
	return provider.Instance{MachineID: machine, ProviderID: p.providerID(machine), State: state, Address: parsed}
}

// domainOfAttempt returns the domain created for the request's launch attempt, or nil. It removes the domain of an earlier attempt,
// whose join token has become invalid.
func (s *session) domainOfAttempt(ctx context.Context, r *provisionrv1.LaunchRequest) (*domain, error) {
	d, err := s.domainOf(r.GetMachineId())
	switch {
	case d == nil, d.Metadata.Attempt == r.GetAttempt():
		return d, err
	case d.Metadata.Attempt > r.GetAttempt():
		return nil, errorf(provider.Unknown, "a later attempt has launched machine %s", r.GetMachineId())
	}
	return nil, s.remove(ctx, r.GetMachineId())
}

// define creates the machine's own volumes, and then its domain.
func (s *session) define(ctx context.Context, r *provisionrv1.LaunchRequest, seed *io.SectionReader) (*domain, error) {
	text, err := s.domainXML(r)
	if err != nil {
		return nil, err
	}
	image, err := s.image(ctx, r)
	if err != nil {
		return nil, err
	}
	// Serialise the check and the definition, because a domain reserves its memory and kept disks only once it is defined.
	unlock, err := s.locks.Lock(ctx, "define")
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := s.checkResources(r); err != nil {
		return nil, err
	}
	if err := s.createOwnVolumes(ctx, r, image, seed); err != nil {
		return nil, err
	}
	handle, err := s.api.DomainDefineXML(text)
	return &domain{handle: handle}, err
}

// checkResources returns Held if another domain has one of the machine's disks, and NoCapacity if the host has too little free memory.
func (s *session) checkResources(r *provisionrv1.LaunchRequest) error {
	others, err := s.domains()
	if err != nil {
		return err
	}
	// Ignore the machine's own domain, which another server may have defined concurrently.
	others = slices.DeleteFunc(others, func(d *domain) bool { return d.machine == r.GetMachineId() })
	for _, disk := range s.dataDisks(r) {
		if err := s.diskOf(disk.volume, others).CheckFree(); err != nil {
			return err
		}
	}
	used, limit, err := s.memory(others)
	if needed := uint64(r.GetChoice().GetMemoryMib()); err == nil && used+needed > limit {
		return errorf(provider.NoCapacity, "the host's domains have %d of %d MiB, and %d more are needed: %s", used, limit, needed, memoryHint)
	}
	return err
}

// createOwnVolumes creates the volumes that are deleted with the machine, which are all except its kept disks.
func (s *session) createOwnVolumes(ctx context.Context, r *provisionrv1.LaunchRequest, image volume, seed *io.SectionReader) error {
	name := func(suffix string) string { return s.volumeName(r.GetMachineId(), suffix) }
	size := max(image.size, uint64(cmp.Or(r.GetHardware().GetDiskGib(), defaultDiskGiB))*gib)
	if err := s.ensureDisk(ctx, volume{name(rootVolume), qcow2, size}, &image); err != nil {
		return err
	}
	for _, disk := range s.dataDisks(r) {
		if disk.kept {
			continue
		}
		if err := s.ensureDisk(ctx, volume{disk.volume, qcow2, disk.size}, nil); err != nil {
			return err
		}
	}
	if r.GetChoice().GetExtra()[consoleKey] != "" {
		if err := s.create(volume{name(consoleVolume), raw, 0}, nil); err != nil {
			return err
		}
	}
	return s.upload(ctx, name(seedVolume), seed)
}

// start creates or grows the kept disks, and boots the domain now and whenever its host boots.
func (s *session) start(ctx context.Context, r *provisionrv1.LaunchRequest, handle libvirt.Domain) error {
	for _, disk := range s.dataDisks(r) {
		if !disk.kept {
			continue
		}
		if err := s.ensureDisk(ctx, volume{disk.volume, qcow2, disk.size}, nil); err != nil {
			return err
		}
	}
	if err := s.api.DomainSetAutostart(handle, 1); err != nil {
		return err
	}
	return s.boot(handle)
}

// dataDisk is an entry of hardware.disks.
type dataDisk struct {
	volume string
	size   uint64
	kept   bool
}

func (p *hypervisor) dataDisks(r *provisionrv1.LaunchRequest) (all []dataDisk) {
	for n, d := range r.GetHardware().GetDisks() {
		number := uint32(n + 1)
		disk := dataDisk{size: uint64(d.GetSizeGib()) * gib, kept: slices.Contains(r.GetKeptDisks(), number)}
		disk.volume = p.volumeName(r.GetMachineId(), fmt.Sprintf("data%d.qcow2", number))
		if disk.kept {
			disk.volume = p.keptName(r.GetSlot(), number, r.GetDiskSet())
		}
		all = append(all, disk)
	}
	return all
}
