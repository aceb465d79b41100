package filesystem

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/times"
)

const (
	// mkfsTimeout bounds mkfs: large disks on slow storage take minutes.
	mkfsTimeout = 15 * time.Minute
	// tableTimeout bounds sfdisk.
	tableTimeout = time.Minute
	// nodeTimeout bounds the wait for a partition's device file; nodeEvery is the polling interval.
	nodeTimeout = 15 * time.Second
	nodeEvery   = 100 * time.Millisecond
	// linuxData is the type of a partition with a Linux file system (discoverable partitions specification).
	linuxData = "0FC63DAF-8483-4772-8E79-3D69D8477DE4"
)

// make creates the file system, and a partition table if requested. It records the UUID before writing to the disk.
func (f *filesystem) make(ctx context.Context, p *plan) error {
	root, err := f.host.Open()
	if err != nil {
		return err
	}
	defer root.Close()
	if p.uuid == "" {
		p.uuid = newUUID(f.kind)
	}
	if err := f.records.put(f.want.Path, record{Disk: p.identity, UUID: p.uuid}); err != nil {
		return err
	}
	if p.partition {
		if err := f.partition(ctx, root, p); err != nil {
			return errs.New(errs.Internal, "cannot partition /dev/%s for %s: %w", p.device, f.want.Path, err)
		}
	}
	if _, err := command.Run(ctx, f.host, mkfs(f.kind, f.label, p.uuid, "/dev/"+p.device)); err != nil {
		return errs.New(errs.Internal, "cannot make file system %s: %w", f.want.Path, err)
	}
	content, err := probeDevice(root, p.device)
	if err != nil {
		return err
	}
	if content.Type != f.kind || content.UUID != p.uuid {
		return errs.New(errs.Internal, "cannot make file system %s: afterwards there is %s on /dev/%s", f.want.Path, content, p.device)
	}
	return f.records.put(f.want.Path, record{Disk: p.identity, UUID: p.uuid, Made: true})
}

// mkfs returns the command that creates a file system. It does not prompt, since the disk has already been checked.
func mkfs(kind, label, uuid, device string) host.Command {
	c := host.Command{Path: "mkfs." + kind, Timeout: mkfsTimeout}
	switch kind {
	case "xfs":
		c.Args = []string{"-q", "-f", "-L", label, "-m", "uuid=" + uuid, device}
	case "vfat":
		// -I allows a whole disk without a partition table.
		c.Args = []string{"-I", "-n", label, "-i", strings.ReplaceAll(uuid, "-", ""), device}
	default:
		c.Args = []string{"-q", "-F", "-L", label, "-U", uuid, device}
	}
	return c
}

// newUUID returns a random UUID of version 4 (RFC 9562), or the number of a FAT volume.
func newUUID(kind string) string {
	b := make([]byte, 16)
	// crypto/rand never fails.
	_, _ = rand.Read(b)
	if kind == "vfat" {
		return serial(b)
	}
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	return uuid(b)
}

// partition creates one partition that spans the disk, and waits for its device file.
func (f *filesystem) partition(ctx context.Context, root *os.Root, p *plan) error {
	_, err := command.Run(ctx, f.host, host.Command{
		Path: "sfdisk", Args: []string{"--quiet", "--label", "gpt", "/dev/" + p.device}, Stdin: strings.NewReader("type=" + linuxData + "\n"), Timeout: tableTimeout,
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	for {
		parts, err := partitions(root, p.device)
		if err != nil {
			return err
		}
		if len(parts) == 1 {
			if _, err := probeDevice(root, parts[0]); err == nil {
				p.device = parts[0]
				return nil
			}
		}
		if !times.Sleep(ctx, nodeEvery) {
			return fmt.Errorf("its partition did not appear within %s", nodeTimeout)
		}
	}
}
