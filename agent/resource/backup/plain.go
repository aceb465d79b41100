package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	programs "github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/once"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
)

const (
	// frozenDir has a file with the name of each frozen path. A reboot removes both these files and the mounts.
	frozenDir = "/run/provisionr-agent/frozen-paths/"
	// restFactor keeps the walks that measure a path to a tenth of the time.
	restFactor = 10
	// mountedReadOnly is ST_RDONLY in statfs(2).
	mountedReadOnly = 1
)

// PlainPaths measures and freezes backed-up paths, so that they can be handed over to the slot's next machine. Unlike a kept disk, such
// a path shares its file system with other things.
type PlainPaths struct {
	host *host.Host

	mu     sync.Mutex
	others map[string]otherUsage
}

// otherUsage is what a file system has beside a path. It is measured again after the time until.
type otherUsage struct {
	bytes, inodes uint64
	until         time.Time
}

// NewPlainPaths returns the plain paths of a host.
func NewPlainPaths(h *host.Host) *PlainPaths {
	return &PlainPaths{host: h, others: map[string]otherUsage{}}
}

// Usage returns what a path takes, and the most that its file system leaves for it. The path need not exist.
func (p *PlainPaths) Usage(path string) (host.Usage, error) {
	if err := checkSelfContained(path); err != nil {
		return host.Usage{}, err
	}
	stat, err := statfsNear(path)
	if err != nil {
		return host.Usage{}, err
	}
	all := host.UsageOf(stat)
	p.mu.Lock()
	defer p.mu.Unlock()
	others := p.others[path]
	if began := time.Now(); began.After(others.until) {
		bytes, inodes := measure(path)
		others = otherUsage{less(all.Bytes, bytes), less(all.Inodes, inodes), time.Now().Add(restFactor * time.Since(began))}
		p.others[path] = others
	}
	return host.Usage{
		Bytes: less(all.Bytes, others.bytes), MaxBytes: less(all.MaxBytes, others.bytes),
		Inodes: less(all.Inodes, others.inodes), MaxInodes: less(all.MaxInodes, others.inodes), Remote: isRemote(path),
	}, nil
}

func less(a, b uint64) uint64 { return a - min(a, b) }

// statfsNear describes the file system that has a path, or would have it.
func statfsNear(path string) (stat syscall.Statfs_t, err error) {
	for err = syscall.Statfs(path, &stat); errors.Is(err, fs.ErrNotExist); err = syscall.Statfs(path, &stat) {
		path = filepath.Dir(path)
	}
	return stat, wrapError("cannot measure "+path, err)
}

// measure returns the space and inodes that a path takes. It skips what vanishes meanwhile.
func measure(path string) (bytes, inodes uint64) {
	linked := map[uint64]bool{}
	_ = filepath.WalkDir(path, func(name string, _ fs.DirEntry, _ error) error {
		var stat syscall.Stat_t
		if syscall.Lstat(name, &stat) == nil && !linked[stat.Ino] {
			bytes, inodes = bytes+uint64(stat.Blocks)*512, inodes+1
			if stat.Nlink > 1 && stat.Mode&syscall.S_IFMT != syscall.S_IFDIR {
				linked[stat.Ino] = true
			}
		}
		return nil
	})
	return bytes, inodes
}

func (p *PlainPaths) frozenNote(path string) once.Note {
	return once.Note{Host: p.host, Path: frozenDir + starts.Sum([]byte(path))}
}

// Freeze writes a path out and mounts it read-only over itself. That does not affect files that are open already, so it fails while
// one is open for writing.
func (p *PlainPaths) Freeze(ctx context.Context, path string) error {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if stat, err := statfsNear(path); err != nil {
		return err
	} else if stat.Flags&mountedReadOnly == 0 {
		if err := p.mountReadOnly(ctx, path); err != nil {
			return fmt.Errorf("cannot make %s read-only: %w", path, err)
		}
	}
	return checkNoWriter(p.host, path)
}

func (p *PlainPaths) mountReadOnly(ctx context.Context, path string) error {
	if note := p.frozenNote(path); !conffile.Exists(p.host, note.Path) {
		// The note comes second, because Thaw must never unmount anything else.
		if err := p.run(context.WithoutCancel(ctx), "mount", "--bind", path, path); err != nil {
			return err
		}
		if err := note.Write(path); err != nil {
			return err
		}
	}
	return cmp.Or(flush(path), p.run(ctx, "mount", "-o", "remount,bind,ro", path))
}

// Thaw undoes Freeze, if that was called.
func (p *PlainPaths) Thaw(ctx context.Context, path string) error {
	note := p.frozenNote(path)
	if !conffile.Exists(p.host, note.Path) {
		return nil
	}
	if err := note.Remove(); err != nil {
		return err
	}
	if err := p.run(context.WithoutCancel(ctx), "umount", "--lazy", path); err != nil {
		return errors.Join(fmt.Errorf("cannot make %s writable again: %w", path, err), note.Write(path))
	}
	return nil
}

// frozen returns the paths that have yet to be thawed.
func (p *PlainPaths) frozen() (paths []string, err error) {
	names, err := conffile.List(p.host, frozenDir, "*")
	for _, name := range names {
		path, errNote := once.Note{Host: p.host, Path: frozenDir + name}.Read()
		paths, err = append(paths, path), cmp.Or(err, errNote)
	}
	return paths, err
}

func (p *PlainPaths) thawAll(ctx context.Context) error {
	paths, err := p.frozen()
	for _, path := range paths {
		err = cmp.Or(err, p.Thaw(ctx, path))
	}
	return err
}

func (p *PlainPaths) run(ctx context.Context, program string, args ...string) error {
	_, err := programs.Run(ctx, p.host, host.Command{Path: program, Args: args, Timeout: time.Minute})
	return err
}
