package image

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/linux"
)

// Image is a disk to boot from.
type Image struct {
	// Path of the disk, and its format: qcow2 or raw.
	Path, Format string
	// Size of the disk in bytes, as the machine sees it.
	Size int64
	// Kernel is the path of the kernel or the loader to start; empty for an image that boots by itself, from its boot sector.
	Kernel string
	// Append is the kernel's command line.
	Append string
}

// toolsHint names the Debian packages of everything that is run.
const toolsHint = "apt-get install qemu-system-x86 qemu-utils xorriso e2fsprogs grub-pc-bin"

// Tools returns an error for the first program that virtual machines need and that is not installed.
func Tools() error {
	for _, name := range []string{"qemu-system-x86_64", "qemu-img", "xorriso", "mke2fs"} {
		if _, err := exec.LookPath(name); err != nil {
			return errs.New(errs.Unsupported, "cannot run virtual machines: %w", err).WithHint(toolsHint)
		}
	}
	return nil
}

// Run runs a program of [Tools] and returns what it prints.
func Run(ctx context.Context, name string, args ...string) ([]byte, error) {
	program, err := exec.LookPath(name)
	if err != nil {
		return nil, errs.New(errs.Unsupported, "cannot run virtual machines: %w", err).WithHint(toolsHint)
	}
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = "/", &stdout, &stderr
	// Kill the program if the server dies, so that it cannot corrupt the next server's files. The signal is tied to the starting
	// thread.
	linux.SignalWhenParentDies(cmd, syscall.SIGKILL)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := cmd.Run(); err != nil {
		text := bytes.TrimSpace(stderr.Bytes())
		return nil, fmt.Errorf("%s: %w: %s", name, err, text[max(0, len(text)-1000):])
	}
	return stdout.Bytes(), nil
}

// info is the output of `qemu-img info --output=json`.
type info struct {
	VirtualSize int64           `json:"virtual-size"`
	Backing     string          `json:"backing-filename"`
	Format      json.RawMessage `json:"format-specific"`
}

func readInfo(ctx context.Context, path string, options ...string) (i info, err error) {
	args := append([]string{"info", "--output=json"}, options...)
	out, err := Run(ctx, "qemu-img", append(args, path)...)
	if err != nil {
		return i, err
	}
	if err := json.Unmarshal(out, &i); err != nil {
		return i, fmt.Errorf("cannot parse the output of qemu-img for %s: %w", path, err)
	}
	return i, nil
}

// Size returns the virtual size in bytes of a qcow2 disk, which may be in use. It returns fs.ErrNotExist for a missing disk.
func Size(ctx context.Context, path string) (int64, error) {
	if _, err := os.Stat(path); err != nil {
		return 0, err
	}
	i, err := readInfo(ctx, path, "--force-share", "-f", "qcow2")
	return i.VirtualSize, err
}

// inspect reads a disk of a known format. It refuses one that refers to other files, which would expose the host's files to the
// guest.
func inspect(ctx context.Context, path, format string) (Image, error) {
	i, err := readInfo(ctx, path, "-f", format)
	if err != nil {
		return Image{}, err
	}
	if i.Backing != "" || bytes.Contains(i.Format, []byte(`"data-file"`)) {
		return Image{}, errs.New(errs.Invalid, "the image refers to another file").WithHint("convert it: qemu-img convert -O qcow2 OLD NEW")
	}
	if i.VirtualSize <= 0 {
		return Image{}, errs.New(errs.Invalid, "the image is empty")
	}
	return Image{Path: path, Format: format, Size: i.VirtualSize}, nil
}
