package filesystem

import (
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// On Compute Engine, udev links each disk in byID under the name that the server attached it with.
	byID       = "dev/disk/by-id"
	googleName = "google-disk-"
	// NVMe model names on EC2.
	volumeModel, ephemeralModel = "Amazon Elastic Block Store", "Amazon EC2 NVMe Instance Storage"
	// The position of an EBS volume's attachment name, such as /dev/sdf, in its controller data ("Map Amazon EBS volumes to NVMe device
	// names", EC2 User Guide; ebsnvme-id of amazon-ec2-utils).
	deviceAt, deviceSize = 3072, 32
)

// attachedNumbers maps kernel names to positions in hardware.disks, for disks whose cloud attachment name reveals it.
func attachedNumbers(root *os.Root, names []string, identify func(*os.File) ([]byte, error)) map[string]int {
	links, _ := fs.ReadDir(root.FS(), byID) // the directory may not exist
	numbers := volumeNumbers(root, links)
	for _, l := range links {
		digits, ok := strings.CutPrefix(l.Name(), googleName)
		n, err := strconv.Atoi(digits)
		if target, err2 := root.Readlink(byID + "/" + l.Name()); ok && err == nil && err2 == nil {
			numbers[path.Base(target)] = n
		}
	}
	for _, name := range names {
		if n, temporary := azureDisk(root, name); temporary {
			numbers[name] = unnumbered
		} else if n > 0 {
			numbers[name] = n
		}
		if attribute(root, name, "device/model") != volumeModel {
			continue
		}
		dev, err := root.Open("dev/" + name)
		if err != nil {
			continue
		}
		if data, err := identify(dev); err == nil && len(data) >= deviceAt+deviceSize {
			numbers[name] = attachedAs(string(data[deviceAt : deviceAt+deviceSize]))
		}
		_ = dev.Close() // only read
	}
	// A number that two disks claim, such as one LUN on two controllers, identifies neither.
	claims := make(map[int]string)
	for _, name := range names {
		n := numbers[name]
		if other, ok := claims[n]; ok && n > 0 {
			numbers[name], numbers[other] = unnumbered, unnumbered
		}
		claims[n] = name
	}
	return numbers
}

// attachedAs converts an EC2 device name to a disk number: /dev/sdf to /dev/sdp are 1 to 11, and /dev/xvdba is 12. Other names give 0.
func attachedAs(device string) int {
	device = strings.TrimPrefix(strings.Trim(device, " \x00"), "/dev/")
	letter, more := strings.CutPrefix(device, "xvdb")
	if !more {
		letter, _ = strings.CutPrefix(device, "sd")
	}
	switch {
	case len(letter) != 1:
	case more && letter >= "a" && letter <= "z":
		return 'p' - 'f' + 2 + int(letter[0]-'a')
	case !more && letter >= "f" && letter <= "p":
		return 1 + int(letter[0]-'f')
	}
	return 0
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
