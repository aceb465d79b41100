package filesystem

import (
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// NVMe model names on EC2.
	volumeModel, ephemeralModel = "Amazon Elastic Block Store", "Amazon EC2 NVMe Instance Storage"
	// The position of an EBS volume's attachment name, such as /dev/sdf, in its controller data ("Map Amazon EBS volumes to NVMe device
	// names", EC2 User Guide; ebsnvme-id of amazon-ec2-utils).
	deviceAt, deviceSize = 3072, 32
)

// ec2Numbers maps the kernel's names of EC2 disks to their positions in the manifest's hardware.disks. If all are EBS volumes and none
// has a device name that the server uses, a provider plugin has attached them. It then returns nil, so that they are numbered in the
// kernel's order.
func ec2Numbers(root *os.Root, names []string, identify func(*os.File) ([]byte, error)) map[string]int {
	numbers, byPlugin := map[string]int{}, true
	for _, name := range names {
		if device, onEC2 := ec2Device(root, name, identify); onEC2 {
			numbers[name] = attachedAs(device)
			knownVolume := strings.HasPrefix(name, "nvme") && device != ""
			byPlugin = byPlugin && knownVolume && numbers[name] == unnumbered
		}
	}
	if byPlugin {
		return nil
	}
	return numbers
}

// ec2Device reports whether a disk is one of EC2, and returns the name under which it was attached, or "" if that cannot be read.
func ec2Device(root *os.Root, name string, identify func(*os.File) ([]byte, error)) (device string, onEC2 bool) {
	// Under Xen the kernel keeps the letters, so /dev/sdf becomes xvdf. cloud-init tells EC2 from other Xen hosts in the same way
	// (identify_aws in DataSourceEc2.py).
	if strings.HasPrefix(name, "xvd") {
		uuid, _ := root.ReadFile("sys/hypervisor/uuid") // without it, this is not EC2
		return name, strings.HasPrefix(string(uuid), "ec2")
	}
	if sysfsAttribute(root, name, "device/model") != volumeModel {
		return "", false
	}
	dev, err := root.Open("dev/" + name)
	if err != nil {
		return "", true
	}
	defer dev.Close()
	data, err := identify(dev)
	if err != nil || len(data) < deviceAt+deviceSize {
		return "", true
	}
	return strings.Trim(string(data[deviceAt:deviceAt+deviceSize]), " \x00"), true
}

// attachedAs converts an EC2 device name to a disk number: the letters f to p are 1 to 11, and ba is 12. The server uses no other names,
// so any other disk is unnumbered. It may be an instance store or a volume that came with the image, and would lose the data.
func attachedAs(device string) int {
	letters := device
	for _, prefix := range []string{"/dev/", "sd", "xvd"} {
		letters = strings.TrimPrefix(letters, prefix)
	}
	switch {
	case len(letters) == 1 && letters >= "f" && letters <= "p":
		return 1 + int(letters[0]-'f')
	case len(letters) == 2 && letters >= "ba" && letters <= "bz":
		return 12 + int(letters[1]-'a')
	}
	return unnumbered
}

// identifyController returns an NVMe disk's "Identify Controller data structure" (NVM Express Base Specification).
func identifyController(dev *os.File) ([]byte, error) {
	const (
		adminCommand = 0xc0484e41 // NVME_IOCTL_ADMIN_CMD of linux/nvme_ioctl.h
		identify     = 0x06
		controller   = 1
	)
	data := make([]byte, 4096)
	command := struct {
		opcode, flags       uint8
		_                   uint16
		namespace, _, _     uint32
		metadata, address   uint64
		metadataSize, size  uint32
		words               [6]uint32
		timeoutMS, returned uint32
	}{opcode: identify, address: uint64(uintptr(unsafe.Pointer(&data[0]))), size: uint32(len(data)), words: [6]uint32{controller}}
	// x/sys has no call for it.
	if _, _, e := unix.Syscall(unix.SYS_IOCTL, dev.Fd(), adminCommand, uintptr(unsafe.Pointer(&command))); e != 0 {
		return nil, e
	}
	return data, nil
}
