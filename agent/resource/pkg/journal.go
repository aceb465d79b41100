package pkg

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
)

const (
	journalPath = conffile.StateDir + "/packages-journal.json"
	maxJournal  = 64 << 20
	bootIDPath  = "/proc/sys/kernel/random/boot_id"
	archivesDir = "/var/cache/apt/archives"
)

// journal is on disk while a transaction is under way.
type journal struct {
	// Boot is the kernel's id of the boot in which it began.
	Boot  string    `json:"boot"`
	Began time.Time `json:"began"`
	// Packages lists the transaction's packages, as far as they are known in advance.
	Packages []string `json:"packages"`
	// Targets lists the requested packages; the rest are dependencies.
	Targets []string `json:"targets,omitempty"`
	// Before is a copy of dpkg's database, status file first. It is set only for an unsynced transaction.
	Before []converge.SavedFile `json:"before,omitempty"`
}

// bootID returns the kernel's boot ID, or "".
func bootID(h *host.Host) string {
	id, err := conffile.Read(h, bootIDPath, 64)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(id))
}

func (a *apt) newJournal(targets []target, adds []stanza) *journal {
	j := &journal{Boot: bootID(a.host), Began: time.Now()}
	for _, t := range targets {
		j.Targets = append(j.Targets, t.name)
	}
	j.Packages = slices.Clone(j.Targets)
	for _, s := range adds {
		j.Packages = append(j.Packages, s.name())
	}
	slices.Sort(j.Packages)
	j.Packages = slices.Compact(j.Packages)
	return j
}

func (a *apt) writeJournal(j *journal) error { return conffile.SaveJSON(a.host, journalPath, j) }

// closeJournal syncs the transaction's writes and removes the journal.
func (a *apt) closeJournal() error {
	if err := a.sync(); err != nil {
		return err
	}
	return conffile.Remove(a.host, journalPath)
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
		if err = unix.Fstat(int(dir.Fd()), &st); err == nil && !slices.Contains(done, st.Dev) {
			done, err = append(done, st.Dev), unix.Syncfs(int(dir.Fd()))
		}
		if err := errors.Join(err, dir.Close()); err != nil {
			return err
		}
	}
	return nil
}

// repair completes an interrupted transaction. After a power cut it also checks the unpacked packages, and reinstalls those added
// without syncing, because the files that their scripts wrote cannot be identified.
func (a *apt) repair(ctx context.Context) error {
	j, err := a.readJournal()
	if err != nil {
		return err
	}
	cut := j != nil && (j.Boot == "" || j.Boot != bootID(a.host))
	unsynced := cut && len(j.Before) > 0
	if unsynced {
		err = a.recoverDatabase(ctx, j)
	} else {
		err = a.configure(ctx)
	}
	if err != nil {
		return err
	}
	again, err := a.unfinished()
	if err != nil {
		return err
	}
	if unsynced {
		if err := a.reinstall(ctx, append(again, j.Packages...)); err != nil {
			return err
		}
		if err := a.markAutomatic(j); err != nil {
			return err
		}
		again = nil
	}
	if cut {
		damaged, err := a.damaged(j)
		if err != nil {
			return err
		}
		again = append(again, damaged...)
	}
	if err := a.reinstall(ctx, again); err != nil {
		return err
	}
	return a.closeJournal()
}

func (a *apt) readJournal() (*journal, error) {
	content, err := conffile.Read(a.host, journalPath, maxJournal)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	j := &journal{}
	if json.Unmarshal(content, j) != nil {
		// The journal is unreadable, so check all recently unpacked packages.
		return &journal{Began: time.Now().Add(-7 * 24 * time.Hour)}, nil
	}
	return j, nil
}

// configure completes as much of an interrupted transaction as dpkg can without apt.
func (a *apt) configure(ctx context.Context) error {
	args := append(slices.Clone(keepConffiles), "--configure", "-a")
	err := a.run(ctx, "complete the interrupted package transaction", host.Command{Path: "dpkg", Args: args, Timeout: a.limits.configure})
	if unfinished, err2 := a.unfinished(); err != nil && err2 == nil && len(unfinished) > 0 {
		return nil // those are installed again
	}
	return err
}

// unfinished returns packages that must be reinstalled.
func (a *apt) unfinished() ([]string, error) {
	in, err := a.status.read()
	if err != nil {
		return nil, err
	}
	var names []string
	for _, b := range in.broken {
		if name, ok := strings.CutSuffix(b, " is half-installed"); ok {
			names = append(names, name)
		}
	}
	return names, nil
}

// reinstall reinstalls packages, keeping the version of held ones. If that fails, it downloads them again, since the cached archives
// may be damaged too.
func (a *apt) reinstall(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	names = slices.Compact(names)
	exact, err := a.heldVersions(names)
	if err != nil {
		return err
	}
	args := slices.Concat(packager.Options(ownLock...), []string{"--reinstall", "--allow-downgrades", "--allow-change-held-packages", "--no-install-recommends",
		"-o", "Dpkg::Options::=--force-confdef", "-o", "Dpkg::Options::=--force-confold", "-o", "Dpkg::Options::=--force-confmiss", "-f", "install"}, exact)
	c := host.Command{Path: "apt-get", Args: args, Timeout: a.limits.transaction}
	if err := a.updateIfStale(ctx); err != nil {
		return err
	}
	if err := a.run(ctx, "install damaged packages again", c); err == nil {
		return nil
	}
	for _, name := range names {
		files, err := conffile.List(a.host, archivesDir, name+"_*.deb")
		if err != nil {
			return err
		}
		for _, f := range files {
			if err := conffile.Remove(a.host, archivesDir+"/"+f); err != nil {
				return err
			}
		}
	}
	return a.run(ctx, "install damaged packages again", c)
}

// heldVersions returns the package arguments for apt-get, with versions for held packages.
func (a *apt) heldVersions(names []string) ([]string, error) {
	exact := slices.Clone(names)
	err := scanFile(a.host, statusPath, func(name string, s stanza) {
		selection, _ := s.status()
		if i := slices.Index(names, name); i >= 0 && selection == "hold" && s.version() != "" {
			exact[i] = name + "=" + s.version()
		}
	})
	return exact, err
}
