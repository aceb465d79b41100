package qemu

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider/qemu/image"
)

// uuid derives a machine's UUID from its id (RFC 9562, version 8).
func uuid(id string) string {
	sum := sha256.Sum256([]byte("uuid:" + id))
	u := sum[:16]
	u[6], u[8] = u[6]&0x0f|0x80, u[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", u[:4], u[4:6], u[6:8], u[8:10], u[10:])
}

// makeDisks creates the root overlay and the data disks, and returns the paths of the data disks. Kept disks must exist already.
func (p *Provider) makeDisks(ctx context.Context, request *provisionrv1.LaunchRequest, o *launchOptions) ([]string, error) {
	dir := p.Machines.Path(request.GetMachineId())
	if err := createDisk(ctx, filepath.Join(dir, rootDisk), max(o.disk, o.image.Size), "-b", o.image.Path, "-F", o.image.Format); err != nil {
		return nil, err
	}
	var all []string
	for n, size := range o.dataDisks {
		if number := uint32(n + 1); slices.Contains(request.GetKeptDisks(), number) {
			all = append(all, p.keptPath(request.GetSlot(), number, request.GetDiskSet()))
			continue
		}
		path := filepath.Join(dir, dataDisk(n))
		if err := createDisk(ctx, path, size); err != nil {
			return nil, err
		}
		all = append(all, path)
	}
	return all, nil
}

// createDisk creates a qcow2 file. It uses a random temporary name and then renames the file, because a qemu-img process left by a
// killed server may still have a lock on the file of an earlier attempt.
func createDisk(ctx context.Context, file string, size int64, options ...string) error {
	temp := file + "." + rand.Text()
	args := append([]string{"create", "-q", "-f", "qcow2"}, options...)
	if _, err := image.Run(ctx, "qemu-img", append(args, temp, fmt.Sprint(size))...); err != nil {
		return err
	}
	return os.Rename(temp, file)
}

// makeSeed makes the disc that cloud-init's NoCloud data source looks for: an ISO 9660 volume labelled CIDATA.
func makeSeed(ctx context.Context, dir string, seed map[string][]byte) error {
	temp := filepath.Join(dir, "seed")
	if err := os.Mkdir(temp, 0o700); err != nil {
		return err
	}
	for name, data := range seed {
		if err := os.WriteFile(filepath.Join(temp, name), data, 0o600); err != nil {
			return err
		}
	}
	file := filepath.Join(dir, seedFile)
	if _, err := image.Run(ctx, "xorriso", "-as", "mkisofs", "-quiet", "-o", file, "-V", "CIDATA", "-J", "-R", temp); err != nil {
		return err
	}
	// Pad the file to a multiple of 4096 bytes, because NVMe reads whole blocks.
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	if err := os.Truncate(file, (info.Size()+4095)&^4095); err != nil {
		return err
	}
	return os.RemoveAll(temp)
}
