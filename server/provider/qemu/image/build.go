package image

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/provisionr/provisionr/server/provider/host/archive"
	"github.com/provisionr/provisionr/server/provider/host/files"
	"github.com/provisionr/provisionr/server/provider/host/rootfs"
)

// Builder builds and caches one disk image for each Debian release, from the distribution's packages.
type Builder struct {
	// Dir is the cache directory; it is created.
	Dir     string
	Archive *archive.Archive
}

const (
	// diskSize of a built image in bytes. Overlays are this large or larger; their file system grows at the first boot.
	diskSize = 3 << 30
	// kernelArgs keeps the name of the network interface, reboots after a panic, and prints failures on the console.
	kernelArgs  = "root=" + rootfs.RootDevice + " rw console=ttyS0 net.ifnames=0 panic=10 quiet systemd.show_status=auto"
	buildPrefix = ".build-"
	// version must change whenever build produces a different image.
	version = "1"
)

// Name returns the image's name, a hash of all its inputs.
func (b *Builder) Name(release rootfs.Release) string {
	tree := b.Archive.Builder("/", rootfs.VirtualMachine(release)).Path()
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %s %d %s", version, tree, int64(diskSize), kernelArgs))
	return hex.EncodeToString(sum[:8])
}

func (b *Builder) image(release rootfs.Release) Image {
	dir := filepath.Join(b.Dir, b.Name(release))
	return Image{
		Path: filepath.Join(dir, "disk.qcow2"), Format: "qcow2", Size: diskSize, Kernel: filepath.Join(dir, "vmlinuz"), Append: kernelArgs,
	}
}

// Ready returns the image if it is built.
func (b *Builder) Ready(release rootfs.Release) (Image, bool) {
	i := b.image(release)
	_, err := os.Stat(i.Kernel)
	return i, err == nil
}

// Ensure returns the image and builds it when needed, which takes two to three minutes.
func (b *Builder) Ensure(ctx context.Context, release rootfs.Release) (Image, error) {
	if i, ok := b.Ready(release); ok {
		return i, nil
	}
	if err := Tools(); err != nil {
		return Image{}, err
	}
	if err := os.MkdirAll(b.Dir, 0o755); err != nil {
		return Image{}, err
	}
	lock, err := files.Acquire(ctx, filepath.Join(b.Dir, ".lock"), func() { b.Archive.Progress("waiting for another build of the image") })
	if err != nil {
		return Image{}, fmt.Errorf("cannot lock images: %w", err)
	}
	defer lock.Release()
	if i, ok := b.Ready(release); ok { // built while waiting for the lock
		return i, nil
	}
	temp := filepath.Join(b.Dir, buildPrefix+b.Name(release))
	err = files.RemoveMatching(filepath.Join(b.Dir, buildPrefix+"*")) // left by interrupted builds
	if err := errors.Join(err, os.Mkdir(temp, 0o755)); err != nil {
		return Image{}, err
	}
	if err := b.build(ctx, temp, release); err != nil {
		return Image{}, fmt.Errorf("cannot build image: %w", errors.Join(err, os.RemoveAll(temp)))
	}
	i := b.image(release)
	return i, errors.Join(os.Rename(temp, filepath.Dir(i.Path)), files.Sync(b.Dir))
}

// build creates the disk and kernel in dir, then deletes the source tree.
func (b *Builder) build(ctx context.Context, dir string, release rootfs.Release) error {
	trees := filepath.Join(b.Dir, "trees")
	tree, err := b.Archive.Build(ctx, trees, rootfs.VirtualMachine(release))
	if err != nil {
		return err
	}
	kernel, err := rootfs.Kernel(tree)
	if err != nil {
		return err
	}
	b.Archive.Progress("making the disk")
	raw, disk := filepath.Join(dir, "disk.raw"), filepath.Join(dir, "disk.qcow2")
	// mke2fs -d creates the file system with the content of the tree.
	size := fmt.Sprint(diskSize>>10) + "k"
	if _, err := Run(ctx, "mke2fs", "-q", "-t", "ext4", "-L", "root", "-E", "root_owner=0:0", "-d", tree, raw, size); err != nil {
		return err
	}
	if _, err := Run(ctx, "qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, disk); err != nil {
		return err
	}
	if err := errors.Join(os.Remove(raw), copyFile(kernel, filepath.Join(dir, "vmlinuz")), files.Sync(disk)); err != nil {
		return err
	}
	return errors.Join(files.Sync(dir), b.discard(trees))
}

// discard deletes the source trees. It moves them away first, because a partly deleted tree would count as a finished one.
func (b *Builder) discard(trees string) error {
	aside := filepath.Join(b.Dir, buildPrefix+"trees")
	if err := errors.Join(os.Rename(trees, aside), files.Sync(b.Dir)); err != nil {
		return err
	}
	return os.RemoveAll(aside)
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // only read
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Sync(), out.Close())
}
