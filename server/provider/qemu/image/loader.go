package image

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/provisionr/provisionr/server/provider/host/files"
)

// grubModules is a GRUB module from the package grub-pc-bin. Its presence shows that a boot loader can be built.
const grubModules = "/usr/lib/grub/i386-pc/biosdisk.mod"

// loaderCommands is the GRUB script that boots the kernel on the disk. If that fails, the error appears on the console and the machine
// reboots, because the firmware's disk reads can time out on a busy host.
const loaderCommands = `serial
terminfo serial dumb
terminal_output serial
linux (hd0)/vmlinuz %s
boot
sleep 5
reboot
`

// NoLoader returns a warning if this host lacks the GRUB files that [PrepareBoot] needs, and otherwise "".
func NoLoader() string {
	if _, err := os.Stat(grubModules); err != nil {
		return "new machines always boot their image's kernel, even after a kernel update: install grub-pc-bin on the provider's host"
	}
	return ""
}

// PrepareBoot returns a built image with its final kernel and command line, and any other image as it is. Unless [NoLoader] warns, QEMU
// starts GRUB in the place of a kernel. That boots the kernel on the machine's own disk, so that an update of it takes effect.
func PrepareBoot(ctx context.Context, i Image, emulated bool) (Image, error) {
	if i.Kernel == "" {
		return i, nil
	}
	// GRUB has the command line built in, so each command line needs its own loader.
	loader := filepath.Join(filepath.Dir(i.Path), "loader")
	if emulated {
		// On a busy host, the kernel would distrust its CPU's clock and switch to one that is so slow to emulate that proofs time out.
		i.Append += " tsc=reliable"
		loader += "-emulated"
	}
	if NoLoader() != "" {
		return i, nil
	}
	config := loader + ".cfg"
	lock, err := files.Acquire(ctx, loader+".lock", nil)
	if err != nil {
		return Image{}, err
	}
	defer lock.Release()
	i.Kernel = loader
	if _, err := os.Stat(loader); err == nil {
		return i, nil
	}
	if err := os.WriteFile(config, fmt.Appendf(nil, loaderCommands, i.Append), 0o644); err != nil {
		return Image{}, err
	}
	_, err = Run(ctx, "grub-mkimage", "-O", "i386-pc", "-p", "(hd0)/boot", "-c", config, "-o", loader+".new",
		"serial", "terminfo", "terminal", "biosdisk", "ext2", "linux", "boot", "sleep", "reboot")
	if err != nil {
		return Image{}, err
	}
	return i, errors.Join(files.Sync(loader+".new"), os.Rename(loader+".new", loader))
}
