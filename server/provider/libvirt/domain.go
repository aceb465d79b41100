package main

import (
	"encoding/xml"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// namespace is the XML namespace of Provisionr's element in a domain's metadata.
const namespace = "urn:provisionr"

// The keys of Choice.extra.
const (
	// domainTypeKey has kvm, or qemu for emulation.
	domainTypeKey = "domainType"
	// consoleKey is set if the console can be logged into the storage pool.
	consoleKey = "consoleLog"
)

// metadata is Provisionr's element in a domain's metadata.
type metadata struct {
	XMLName xml.Name `xml:"urn:provisionr provisionr"`
	// Storage is the name of the storage pool. It distinguishes two providers of the same cluster on one host.
	Storage string `xml:"storagePool,attr"`
	Attempt uint32 `xml:"attempt,attr"`
	Address string `xml:"address,attr"`
	Tags    []tag  `xml:"tag"`
}

type tag struct {
	Key   string `xml:"key,attr"`
	Value string `xml:",chardata"`
}

func (m metadata) tag(key string) string {
	if at := slices.IndexFunc(m.Tags, func(t tag) bool { return t.Key == key }); at >= 0 {
		return m.Tags[at].Value
	}
	return ""
}

// domain contains the few fields that the plugin parses from a domain's XML. The rest is ignored, so that unusual XML in someone else's
// domain cannot break a listing.
type domain struct {
	handle libvirt.Domain
	// machine is the machine ID, or "" if the domain does not belong to this provider.
	machine string

	MemoryKiB uint64   `xml:"memory"`
	Metadata  metadata `xml:"metadata>provisionr"`
	Sources   []struct {
		File string `xml:"file,attr"`
		// Volume is set instead of File for a disk of type volume.
		Volume string `xml:"volume,attr"`
	} `xml:"devices>disk>source"`
}

// active reports whether the domain is running or paused. A domain pauses, for example, when its host runs out of disk space.
func (d *domain) active() bool { return d.handle.ID >= 0 }

// readDomain fetches and parses a domain's XML. It returns nil if the domain has been deleted.
func (s *session) readDomain(handle libvirt.Domain) (*domain, error) {
	text, err := s.api.DomainGetXMLDesc(handle, 0)
	if err != nil {
		return nil, ignoreCodes(err, libvirt.ErrNoDomain)
	}
	d := &domain{handle: handle}
	if err := xml.Unmarshal([]byte(text), d); err != nil {
		return nil, err
	}
	if machine := d.Metadata.tag(provider.TagMachine); handle.UUID == s.domainUUID(machine) && d.Metadata.Storage == s.storage {
		d.machine = machine
	}
	return d, nil
}

// domainOf returns a machine's domain, or nil.
func (s *session) domainOf(machine string) (*domain, error) {
	handle, err := s.api.DomainLookupByUUID(s.domainUUID(machine))
	if err != nil {
		return nil, ignoreCodes(err, libvirt.ErrNoDomain)
	}
	return s.readDomain(handle)
}

// domains returns all domains of the host, including domains that Provisionr did not create.
func (s *session) domains() (all []*domain, err error) {
	handles, _, err := s.api.ConnectListAllDomains(1, 0)
	if err != nil {
		return nil, err
	}
	for _, handle := range handles {
		if d, err := s.readDomain(handle); err != nil {
			return nil, err
		} else if d != nil {
			all = append(all, d)
		}
	}
	return all, nil
}

// domainUsing returns the domain that has a volume as a disk, or nil.
func (s *session) domainUsing(all []*domain, volume string) *domain {
	for _, d := range all {
		for _, source := range d.Sources {
			if source.File == path.Join(s.dir, volume) || source.Volume == volume {
				return d
			}
		}
	}
	return nil
}

// domainXML returns the XML of a machine's domain (libvirt.org/formatdomain.html).
func (s *session) domainXML(r *provisionrv1.LaunchRequest) (string, error) {
	own := metadata{Storage: s.storage, Attempt: r.GetAttempt(), Address: r.GetAddress()}
	tags := provider.MachineTags(r)
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		own.Tags = append(own.Tags, tag{key, tags[key]})
	}
	element, err := xml.Marshal(own)
	if err != nil {
		return "", err
	}
	choice := r.GetChoice()
	return (&libvirtxml.Domain{
		Type: choice.GetExtra()[domainTypeKey], Name: s.domainName(r.GetMachineId()), UUID: s.providerID(r.GetMachineId()), Title: r.GetFqdn(),
		Metadata: &libvirtxml.DomainMetadata{XML: string(element)},
		Memory:   &libvirtxml.DomainMemory{Value: uint(choice.GetMemoryMib()), Unit: "MiB"},
		VCPU:     &libvirtxml.DomainVCPU{Value: uint(choice.GetCpus())},
		CPU:      cpuModel(choice.GetExtra()[domainTypeKey]),
		OS:       &libvirtxml.DomainOS{Type: &libvirtxml.DomainOSType{Type: "hvm", Arch: guestArchitecture, Machine: "q35"}},
		Features: &libvirtxml.DomainFeatureList{ACPI: &libvirtxml.DomainFeature{}},
		Devices: &libvirtxml.DomainDeviceList{
			Disks: s.disks(r), Interfaces: []libvirtxml.DomainInterface{s.networkInterface(r)}, Serials: []libvirtxml.DomainSerial{s.serial(r)},
			Controllers: []libvirtxml.DomainController{{Type: "usb", Model: "none"}},
			// The GRUB of some cloud images reboots in a loop without a display.
			Videos: []libvirtxml.DomainVideo{{Model: libvirtxml.DomainVideoModel{Type: "vga"}}},
			RNGs: []libvirtxml.DomainRNG{{
				Model: "virtio", Backend: &libvirtxml.DomainRNGBackend{Random: &libvirtxml.DomainRNGBackendRandom{Device: "/dev/urandom"}},
			}},
		},
	}).Marshal()
}

// cpuModel returns the guest's CPU. With KVM it is the host's CPU. Under emulation it is the minimum for x86-64-v2, which RHEL 9 and
// its derivatives need, because emulating more features is several times slower.
func cpuModel(domainType string) *libvirtxml.DomainCPU {
	if domainType == "kvm" {
		return &libvirtxml.DomainCPU{Mode: "host-passthrough"}
	}
	cpu := &libvirtxml.DomainCPU{Mode: "custom", Check: "none", Model: &libvirtxml.DomainCPUModel{Value: "qemu64"}}
	for _, name := range []string{"ssse3", "sse4.1", "sse4.2", "popcnt"} {
		cpu.Features = append(cpu.Features, libvirtxml.DomainCPUFeature{Policy: "require", Name: name})
	}
	return cpu
}

// disks returns the domain's root, data and cloud-init seed disks. It refers to them as files, because the AppArmor profile denies
// access to disks of type volume (dmacvicar/terraform-provider-libvirt#126).
func (s *session) disks(r *provisionrv1.LaunchRequest) (all []libvirtxml.DomainDisk) {
	add := func(volume, format, serial string) *libvirtxml.DomainDisk {
		all = append(all, libvirtxml.DomainDisk{
			Device: "disk", Serial: serial, Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: format},
			Source: &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: path.Join(s.dir, volume)}},
			// A machine has at most 24 data disks, so the letters suffice.
			Target: &libvirtxml.DomainDiskTarget{Dev: "vd" + string(rune('a'+len(all))), Bus: "virtio"},
		})
		return &all[len(all)-1]
	}
	add(s.volumeName(r.GetMachineId(), rootVolume), qcow2, "root").Boot = &libvirtxml.DomainDeviceBoot{Order: 1}
	for n, d := range s.dataDisks(r) {
		add(d.volume, qcow2, "data"+strconv.Itoa(n+1)) // The agent orders disks by the numbers that end their serials.
	}
	// The seed is read-only, so that the agent does not mistake it for a data disk.
	add(s.volumeName(r.GetMachineId(), seedVolume), raw, "seed").ReadOnly = &libvirtxml.DomainDiskReadOnly{}
	return all
}

func (s *session) networkInterface(r *provisionrv1.LaunchRequest) libvirtxml.DomainInterface {
	source := &libvirtxml.DomainInterfaceSource{}
	if bridge, ok := strings.CutPrefix(r.GetChoice().GetNetwork(), bridgePrefix); ok {
		source.Bridge = &libvirtxml.DomainInterfaceSourceBridge{Bridge: bridge}
	} else {
		source.Network = &libvirtxml.DomainInterfaceSourceNetwork{Network: r.GetChoice().GetNetwork()}
	}
	return libvirtxml.DomainInterface{
		Source: source, MAC: &libvirtxml.DomainInterfaceMAC{Address: s.hardwareAddress(r.GetMachineId()).String()},
		Model: &libvirtxml.DomainInterfaceModel{Type: "virtio"}, ROM: &libvirtxml.DomainROM{Enabled: "no"},
	}
}

// serial returns the domain's serial console. Its log goes into the storage pool, because only volumes can be read through libvirt.
func (s *session) serial(r *provisionrv1.LaunchRequest) libvirtxml.DomainSerial {
	port := libvirtxml.DomainSerial{Source: &libvirtxml.DomainChardevSource{Pty: &libvirtxml.DomainChardevSourcePty{}}}
	if r.GetChoice().GetExtra()[consoleKey] != "" {
		port.Log = &libvirtxml.DomainChardevLog{File: path.Join(s.dir, s.volumeName(r.GetMachineId(), consoleVolume)), Append: "on"}
	}
	return port
}
