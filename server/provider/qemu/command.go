package qemu

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/qemu/image"
)

// The accelerators.
const (
	kvm = "kvm"
	tcg = provider.Emulation
)

// machine describes a virtual machine. It is stored as JSON, for a restart after the host reboots.
type machine struct {
	ID, Name string
	// Dir is the machine's directory.
	Dir         string
	Accelerator string
	CPUs        uint32
	MemoryMiB   uint32
	Image       image.Image
	// Disks are the paths of the data disks.
	Disks []string
	// Kept are the numbers of the kept ones, from 1. Records of earlier releases have none.
	Kept []uint32
	// Link is the name of the tap.
	Link string
	// ForImage machines run only once, because an image shares their disk.
	ForImage bool
}

const (
	rootDisk = "disk.qcow2"
	seedFile = "seed.iso"
	pidFile  = "qemu.pid"
)

func dataDisk(n int) string { return fmt.Sprintf("disk-%d.qcow2", n) }

// dataNode returns the node name and serial number of a data disk.
func dataNode(number uint32) string { return fmt.Sprintf("data%d", number-1) }

// arguments returns the arguments of qemu-system-x86_64 (qemu(1)), which must run in the machine's directory. QEMU daemonizes once
// the devices are set up, with the machine paused before its first instruction. help is the output of -help.
func (m machine) arguments(help string) []string {
	args := []string{
		"-name", "guest=" + m.Name, "-uuid", uuid(m.ID), "-nodefaults", "-no-user-config", "-display", "none", "-S", "-daemonize", "-pidfile", pidFile,
		// The sandbox must allow fork, which -daemonize needs.
		"-sandbox", "on,obsolete=deny,resourcecontrol=deny",
		"-machine", "q35,usb=off,vmport=off", "-accel", m.accel(), "-cpu", m.cpu(),
		"-smp", strconv.Itoa(int(m.CPUs)), "-m", strconv.Itoa(int(m.MemoryMiB)) + "M",
		"-qmp", "unix:" + socketName + ",server=on,wait=off",
		"-chardev", "file,id=console,append=on,path=" + consoleFile, "-serial", "chardev:console",
		"-object", "rng-random,id=random,filename=/dev/urandom", "-device", "virtio-rng-pci,rng=random",
		"-netdev", "tap,id=net,script=no,downscript=no,ifname=" + m.Link,
		"-device", "virtio-net-pci,netdev=net,romfile=,mac=" + host.HardwareAddress(m.ID).String(),
	}
	args = append(args, m.user(help)...)
	if m.Image.Kernel != "" {
		args = append(args, "-kernel", m.Image.Kernel, "-append", m.Image.Append)
	}
	args = append(args, m.disk("root", filepath.Join(m.Dir, rootDisk), 0)...)
	for n, path := range m.Disks {
		number := uint32(n + 1)
		args = append(args, m.disk(dataNode(number), path, number)...)
	}
	return append(args, m.disk("seed", filepath.Join(m.Dir, seedFile), 0)...)
}

// user returns the arguments that make QEMU drop to an unprivileged user after opening its files. QEMU 9.1 added -run-with for
// that, and 10.0 removed -runas (QEMU, "Removed features").
func (m machine) user(help string) []string {
	ids := fmt.Sprintf("%[1]d:%[1]d", host.IDBase(m.ID))
	if strings.Contains(help, "user=uid:gid") {
		return []string{"-run-with", "user=" + ids}
	}
	return []string{"-runas", ids}
}

// translatedMiB bounds the translated code that an emulating QEMU keeps. Its default is up to 1 GiB beside the machine's own
// memory; a boot of the distribution translates about half of that.
const translatedMiB = 256

// overheadMiB estimates the memory that QEMU itself uses.
func overheadMiB(accelerator string) int64 {
	if accelerator == tcg {
		return 96 + translatedMiB
	}
	return 96
}

func (m machine) accel() string {
	if m.Accelerator == tcg {
		return fmt.Sprintf("tcg,thread=multi,tb-size=%d", translatedMiB)
	}
	return m.Accelerator
}

// cpu is the model. Emulating few features is faster; a user's image may need more of them, as x86-64-v2.
func (m machine) cpu() string {
	switch {
	case m.Accelerator == kvm:
		return "host"
	case m.Image.Kernel != "":
		return "qemu64"
	}
	return "max"
}

// onNVMe reports whether a disk is attached by NVMe, which our kernel has built in. Otherwise it is by virtio, which every image with an
// initial RAM disk can boot from, and which alone of the two QEMU can resize.
func (m machine) onNVMe(number uint32) bool {
	return m.Image.Kernel != "" && !slices.Contains(m.Kept, number)
}

// disk attaches a file. number is 0 unless it is a data disk. Guest syncs reach the host's disk, because machines are restarted after a
// host crash.
func (m machine) disk(name, path string, number uint32) []string {
	format, readOnly := "qcow2", filepath.Base(path) == seedFile
	if readOnly {
		format = "raw"
	}
	node, _ := json.Marshal(map[string]any{ // strings and booleans always marshal
		"driver": format, "node-name": name, "read-only": readOnly,
		"file": map[string]any{"driver": "file", "filename": path, "read-only": readOnly},
	})
	device := "virtio-blk-pci,drive=" + name + ",serial=" + name
	if m.onNVMe(number) {
		device = "nvme,drive=" + name + ",serial=" + name
	}
	if name == "root" {
		// The loader reads the first disk of the BIOS, which would otherwise be one on virtio. -kernel has index 0.
		device += ",bootindex=1"
	}
	return []string{"-blockdev", string(node), "-device", device}
}
