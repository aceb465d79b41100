package main

import (
	"fmt"
	"net"
	"regexp"
	"strings"

	"github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"

	"github.com/provisionr/provisionr/server/provider"
)

// The names of domains and volumes record their owner, as in provisionr_CLUSTER_MACHINE_root.qcow2. Every name begins with ownPrefix,
// and its parts are joined by underscores, which no part contains.
const (
	ownPrefix   = "provisionr"
	keptPrefix  = ownPrefix + "-kept_"
	imagePrefix = ownPrefix + "-image_"
)

// The last parts of the names of a machine's volumes.
const (
	rootVolume    = "root.qcow2"
	seedVolume    = "seed.img"
	consoleVolume = "console.log"
)

var namePart = regexp.MustCompile(`^[a-zA-Z0-9][-a-zA-Z0-9]{0,79}$`)

func (p *hypervisor) domainName(machine string) string {
	return ownPrefix + "_" + p.ClusterID + "_" + machine
}

func (p *hypervisor) domainUUID(machine string) libvirt.UUID {
	return libvirt.UUID(uuid.NewSHA1(uuid.NameSpaceURL, []byte(namespace+":"+p.domainName(machine))))
}

func (p *hypervisor) providerID(machine string) string {
	return uuid.UUID(p.domainUUID(machine)).String()
}

// hardwareAddress derives a locally administered unicast MAC address from the machine ID.
func (p *hypervisor) hardwareAddress(machine string) net.HardwareAddr {
	id := p.domainUUID(machine)
	return append(net.HardwareAddr{0x02}, id[11:]...)
}

func (p *hypervisor) volumeName(machine, suffix string) string {
	return p.domainName(machine) + "_" + suffix
}

// machineOf returns the ID of this cluster's machine that owns a volume. It returns "" for any other volume, including a kept disk.
func (p *hypervisor) machineOf(volume string) string {
	rest, ours := strings.CutPrefix(volume, p.domainName(""))
	if machine, _, ok := strings.Cut(rest, "_"); ours && ok {
		return machine
	}
	return ""
}

// keptName returns the volume name of a kept disk, which belongs to a slot and outlives the slot's machines.
func (p *hypervisor) keptName(slot string, number, set uint32) string {
	return fmt.Sprintf("%s%s_%s_%s.qcow2", keptPrefix, p.ClusterID, slot, provider.DiskName(number, set))
}

// slotOf is the inverse of keptName. The slot is "" for any other name.
func (p *hypervisor) slotOf(volume string) (slot string, number, set uint32) {
	slot, rest, _ := strings.Cut(strings.TrimPrefix(volume, keptPrefix+p.ClusterID+"_"), "_")
	number, set = provider.ParseDiskName(strings.TrimSuffix(rest, ".qcow2"))
	if p.keptName(slot, number, set) != volume {
		return "", 0, 0
	}
	return slot, number, set
}
