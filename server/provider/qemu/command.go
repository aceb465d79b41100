package qemu

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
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
	// Kept lists the data disks that outlive the machine, by their position in Disks counting from 1. It is empty in records of earlier
	// releases.
	Kept []uint32
	// Link is the name of the tap.
	Link string
	// ForImage marks a machine that is launched to bake an image. It runs only once, because the image shares its disk.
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
		"-name", "guest=" + m.Name, "-uuid", uuid(m.ID), "-nodefaults", "-no-user-config", "-display", "none",
		"-S", "-daemonize", "-pidfile", pidFile,
		// The sandbox must allow fork, which -daemonize needs.
		"-sandbox", "on,obsolete=deny,resourcecontrol=deny",
		"-machine", "q35,usb=off,vmport=off", "-accel", m.accel(help), "-cpu", m.cpu(),
		"-smp", strconv.Itoa(int(m.CPUs)), "-m", strconv.Itoa(int(m.MemoryMiB)) + "M",
		"-qmp", "unix:" + socketName + ",server=on,wait=off",
		"-chardev", "file,id=console,append=on,path=" + consoleFile, "-serial", "chardev:console",
		"-object", "rng-random,id=random,filename=/dev/urandom", "-device", "virtio-rng-pci,rng=random",
		"-netdev", "tap,id=net,script=no,downscript=no,ifname=" + m.Link,
		"-device", "virtio-net-pci,netdev=net,romfile=,mac=" + host.HardwareAddress(m.ID).String(),
	}
	args = append(args, m.userArgs(help)...)
	if m.Image.Kernel != "" {
		args = append(args, "-kernel", m.Image.Kernel, "-append", m.Image.Append)
	}
	args = append(args, m.diskArgs("root", filepath.Join(m.Dir, rootDisk), 0)...)
	for n, path := range m.Disks {
		number := uint32(n + 1)
		args = append(args, m.diskArgs(dataNode(number), path, number)...)
	}
	return append(args, m.diskArgs("seed", filepath.Join(m.Dir, seedFile), 0)...)
}

// userArgs returns the arguments that make QEMU drop to an unprivileged user after opening its files. QEMU 9.1 added -run-with for
// that, and 10.0 removed -runas (QEMU, "Removed features").
func (m machine) userArgs(help string) []string {
	ids := fmt.Sprintf("%[1]d:%[1]d", host.IDBase(m.ID))
	if strings.Contains(help, "user=uid:gid") {
		return []string{"-run-with", "user=" + ids}
	}
	return []string{"-runas", ids}
}

// translationCacheMiB bounds QEMU's cache of translated code under emulation. The default is up to 1 GiB on top of the machine's own
// memory, and booting the distribution fills about half of that.
const translationCacheMiB = 256

// overheadMiB estimates the memory that QEMU itself uses.
func overheadMiB(accelerator string) int64 {
	if accelerator == tcg {
		return 96 + translationCacheMiB
	}
	return 96
}

// racyEmulator matches the help of QEMU before 8.1. With a thread for each processor, it can keep running the old translation of code
// that another processor has just changed (fixed by QEMU's commit deba78709a). Linux patches its own code, and then hangs for good.
var racyEmulator = regexp.MustCompile(`QEMU emulator version ([0-7]|8\.0)\.`)

func (m machine) accel(help string) string {
	if m.Accelerator != tcg {
		return m.Accelerator
	}
	threads := "multi"
	if racyEmulator.MatchString(help) {
		threads = "single"
	}
	return fmt.Sprintf("tcg,thread=%s,tb-size=%d", threads, translationCacheMiB)
}

// cpu returns the CPU model. Under emulation, Provisionr's own image gets a minimal model, which is faster. A user's image gets all
// features, because it may require x86-64-v2, for example.
func (m machine) cpu() string {
	switch {
	case m.Accelerator == kvm:
		return "host"
	case m.Image.Kernel != "":
		return "qemu64"
	}
	return "max"
}

// onNVMe reports whether a disk is attached by NVMe rather than virtio. Provisionr's own image uses NVMe, whose driver is built into
// its kernel. Other images use virtio, which every image with an initial RAM disk can boot from. Kept disks always use virtio, because
// QEMU cannot resize an NVMe disk.
func (m machine) onNVMe(number uint32) bool {
	return m.Image.Kernel != "" && !slices.Contains(m.Kept, number)
}

// diskArgs returns the arguments that attach a file as a disk. number is 0 unless it is a data disk. The guest's syncs are passed on to
// the host's disk, because machines are restarted after a host crash.
func (m machine) diskArgs(name, path string, number uint32) []string {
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
		// The boot loader reads the BIOS's first disk, which would otherwise be a virtio disk. -kernel has index 0.
		device += ",bootindex=1"
	}
	return []string{"-blockdev", string(node), "-device", device}
}
