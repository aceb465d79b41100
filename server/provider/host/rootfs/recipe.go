package rootfs

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
)

// Recipe describes how to build a Debian root file system.
type Recipe struct {
	Release Release
	// Packages besides the essential ones.
	Packages []string
	// Files to add or replace, by path without the leading slash.
	Files map[string]string
	// Masked lists the systemd units to mask.
	Masked []string
	// Enabled lists the systemd units to enable.
	Enabled []string
	// Removed lists the paths to delete, such as keys that each machine must generate itself.
	Removed []string
}

// Container returns the recipe for machines that share the host's kernel.
func Container(release Release) Recipe {
	r := Recipe{
		Release: release, Packages: slices.Clone(basePackages), Files: maps.Clone(baseFiles),
		Masked: slices.Clone(maskedUnits), Enabled: slices.Clone(enabledUnits), Removed: slices.Clone(removedPaths),
	}
	if release.Number == "11" {
		withIfupdown(&r)
	}
	return r
}

// RootDevice is the root device of a [VirtualMachine]. Its driver is built into the kernel.
const RootDevice = "/dev/nvme0n1"

// VirtualMachine returns the recipe for machines with their own [Kernel], which needs no initial RAM disk.
func VirtualMachine(release Release) Recipe {
	r := Container(release)
	r.Packages = append(r.Packages, "linux-image-cloud-amd64", "kmod", "e2fsprogs", "cloud-guest-utils")
	// A file system grows with its disk at the first boot (systemd.mount(5), x-systemd.growfs).
	r.Files["etc/fstab"] = RootDevice + " / ext4 defaults,x-systemd.growfs 0 1\n"
	// Nobody can type on the console, which is a log.
	r.Masked = append(r.Masked, "serial-getty@ttyS0.service")
	return r
}

// Kernel returns the path of the newest kernel in the root file system of a [VirtualMachine].
func Kernel(dir string) (string, error) {
	kernels, err := filepath.Glob(filepath.Join(dir, "boot", "vmlinuz-*"))
	if err != nil || len(kernels) == 0 {
		return "", errors.Join(err, errors.New("the root file system has no kernel"))
	}
	return slices.Max(kernels), nil
}

// Hash returns the cache key of the root file system made from the recipe and the sources, as 16 hexadecimal digits.
func Hash(recipe Recipe, sources []Source) string {
	h := sha256.New()
	fmt.Fprintf(h, "1 %s %s %q %q %q %q %q %q\n", runtime.GOARCH, recipe.Release.Codename,
		recipe.Packages, dpkgOptions, recipe.Masked, recipe.Enabled, recipe.Removed, render(sources))
	for _, name := range slices.Sorted(maps.Keys(recipe.Files)) {
		fmt.Fprintf(h, "%q %q\n", name, recipe.Files[name])
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// finish customises the tree that mmdebstrap built in dir. It writes the recipe's files and the apt sources, masks units and removes
// paths.
func finish(dir string, recipe Recipe, sources []Source) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }() // each write has closed its own file
	write := func(name, content string) error {
		if err := root.MkdirAll(path.Dir(name), 0o755); err != nil {
			return err
		}
		return root.WriteFile(name, []byte(content), 0o644)
	}
	for name, content := range recipe.Files {
		if err := write(name, content); err != nil {
			return fmt.Errorf("cannot write /%s: %w", name, err)
		}
	}
	if err := write("etc/apt/sources.list.d/debian.sources", render(sources)); err != nil {
		return err
	}
	// mmdebstrap wrote the same sources to this file.
	if err := root.Remove("etc/apt/sources.list.d/0000main.sources"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, unit := range recipe.Masked {
		name := path.Join("etc/systemd/system", unit)
		err := root.Remove(name)
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			err = root.Symlink("/dev/null", name)
		}
		if err != nil {
			return fmt.Errorf("cannot mask %s: %w", unit, err)
		}
	}
	for _, name := range recipe.Removed {
		if err := root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
