package pkg

import (
	"errors"
	"io/fs"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/linux"
)

const (
	// unsyncedPath stores an unsyncedNote from the start of an unsynced transaction until its files are on disk.
	unsyncedPath = conffile.StateDir + "/packages-journal.json"
	maxNote      = 64 << 20
	bootIDPath   = "/proc/sys/kernel/random/boot_id"
)

// unsyncedNote marks a dpkg transaction that runs without fsync, which is done for speed during a machine's first boot. After a power
// cut, it shows which packages may be damaged.
type unsyncedNote struct {
	// Boot is the kernel's ID of the boot in which the transaction began.
	Boot string `json:"boot"`
	// Had maps the packages from before the transaction to their versions.
	Had map[string]string `json:"had"`
	// journal contains the fields that older agents wrote.
	journal
}

// bootID returns the kernel's boot ID, or "".
func bootID(h *host.Host) string {
	id, err := conffile.Read(h, bootIDPath, 64)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(id))
}

// beginUnsynced syncs the file systems, because a repair would need intact package lists, and then writes the note.
func (a *apt) beginUnsynced() error {
	if err := a.sync(); err != nil {
		return err
	}
	in, err := a.status.read()
	if err != nil {
		return err
	}
	return conffile.SaveJSON(a.host, unsyncedPath, &unsyncedNote{Boot: bootID(a.host), Had: in.versions})
}

// endUnsynced syncs the transaction's writes and removes the note.
func (a *apt) endUnsynced() error {
	if err := a.sync(); err != nil {
		return err
	}
	return conffile.Remove(a.host, unsyncedPath)
}

// sync writes out every file system that packages and their scripts write to, each once.
func (a *apt) sync() error {
	var done []uint64
	for _, name := range []string{"/var", "/var/lib", "/var/cache", "/var/log", "/usr", "/usr/local", "/etc", "/boot", "/boot/efi", "/opt", "/srv", "/home", "/root", "/"} {
		dir, err := conffile.OpenDir(a.host, name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		var st unix.Stat_t
		if err = unix.Fstat(int(dir.Fd()), &st); err == nil && !slices.Contains(done, uint64(st.Dev)) {
			done, err = append(done, uint64(st.Dev)), linux.Syncfs(int(dir.Fd()))
		}
		if err := errors.Join(err, dir.Close()); err != nil {
			return err
		}
	}
	return nil
}
