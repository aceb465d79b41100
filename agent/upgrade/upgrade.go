package upgrade

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/provisionr/provisionr/agent/desired/programs"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/fsync"
)

// Paths are relative to the host's root.
const (
	Program    = programs.Dir + "/" + name
	dir        = "/var/lib/provisionr-agent"
	recordPath = dir + "/upgrade.json"
	failedPath = dir + "/upgrade-failed.json"
	lockPath   = dir + "/upgrade.lock"
	name       = "provisionr-agent"
	unit       = "provisionr-agent.service"
	// bootPath is a drop-in that runs the old binary before each start of the unit, to roll back after a reboot. It is needed because
	// the watchdog's timer does not survive a reboot, and a new binary that crashes cannot roll itself back.
	bootPath = "/etc/systemd/system/" + unit + ".d/50-provisionr-upgrade.conf"
)

const (
	// Watchdog is the systemd unit, without suffix, that rolls an upgrade back after watchdogAfter. That allows for connecting with
	// back-off.
	Watchdog      = "provisionr-upgrade-undo"
	watchdogAfter = 2 * time.Minute
	tryTimeout    = 20 * time.Second
)

// Timers run a command later, even if this process has died.
type Timers interface {
	Arm(ctx context.Context, name string, after time.Duration, command []string) error
	Disarm(ctx context.Context, name string) error
}

// Config of an Upgrader. All fields but Running are required.
type Config struct {
	Host     *host.Host
	Programs *programs.Store
	Timers   Timers
	// Running is the base name of this process's binary. Default: the link's target.
	Running string
	// BootID changes with each boot of the machine.
	BootID string
	Logger *slog.Logger
}

// Upgrader replaces this agent. It is safe for concurrent use.
type Upgrader struct {
	Config
	// preparing is held while an upgrade is prepared.
	preparing sync.Mutex
}

// record is an upgrade that is under way. From and To are base names beside the link.
type record struct {
	From    string    `json:"from"`
	To      string    `json:"to"`
	Version string    `json:"version"`
	BootID  string    `json:"boot_id"`
	Began   time.Time `json:"began"`
	// Why is the reason for the rollback. It is set only for a failed upgrade.
	Why string `json:"why,omitempty"`
}

// New returns an Upgrader.
func New(c Config) (*Upgrader, error) {
	if c.Host == nil || c.Programs == nil || c.Timers == nil || c.Logger == nil {
		return nil, errs.New(errs.Internal, "cannot make upgrader: a required field is missing")
	}
	return &Upgrader{Config: c}, nil
}

// Prepare readies an upgrade to the program with the hash. It returns a function that starts it and ends this process, or nil if
// that program is already running. The watchdog can undo everything that Prepare changes.
func (u *Upgrader) Prepare(ctx context.Context, sha []byte, version string) (start func(context.Context) error, err error) {
	if !u.preparing.TryLock() {
		return nil, errs.New(errs.Conflict, "cannot upgrade: an upgrade is being prepared")
	}
	defer u.preparing.Unlock()
	if r, _ := readRecord(u.Host, recordPath); r != nil {
		return nil, errs.New(errs.Conflict, "cannot upgrade: an upgrade to %s is under way", r.Version)
	}
	from, err := u.current()
	if err != nil {
		return nil, fmt.Errorf("cannot upgrade: %w", err)
	}
	if len(sha) == sha256.Size && from == path.Base(programs.Path(name, sha)) {
		return nil, nil
	}
	to, err := u.Programs.Get(ctx, name, sha)
	if err != nil {
		return nil, err
	}
	if err := u.testProgram(ctx, to, version); err != nil {
		return nil, errors.Join(err, u.Host.Remove(to))
	}
	r := &record{From: from, To: path.Base(to), Version: version, BootID: u.BootID, Began: time.Now()}
	if err := u.arm(ctx, r); err != nil {
		return nil, errors.Join(err, u.Host.Remove(recordPath), u.Host.Remove(bootPath))
	}
	return func(ctx context.Context) error {
		u.Logger.Info("starting another version of the agent", "version", version, "program", r.To)
		err := relink(u.Host, r.To)
		if err == nil {
			err = u.Host.Units.Restart(ctx, unit)
		}
		// A successful restart stops this process and so cancels ctx. An error in that case is no reason for a rollback.
		if err != nil && ctx.Err() == nil {
			_, undone := Undo(ctx, u.Host, "it could not be started: "+err.Error())
			return errors.Join(err, undone)
		}
		return nil
	}, nil
}

// arm sets up both ways to roll back: the watchdog, and the old program when the unit starts after a reboot.
func (u *Upgrader) arm(ctx context.Context, r *record) error {
	old := path.Join(programs.Dir, r.From)
	dropIn := "# Written by provisionr-agent while it is upgraded.\n[Service]\nExecStartPre=-" + old + " undo boot\n"
	if err := u.Host.MkdirAll(path.Dir(bootPath), 0o755); err != nil {
		return err
	}
	if err := u.Host.WriteFile(bootPath, []byte(dropIn), host.Attributes{Mode: 0o644}); err != nil {
		return err
	}
	if err := u.Host.Units.DaemonReload(ctx); err != nil {
		return err
	}
	if err := writeRecord(u.Host, recordPath, r); err != nil {
		return err
	}
	return u.Timers.Arm(ctx, Watchdog, watchdogAfter, []string{old, "undo", "upgrade"})
}

// disarm removes the watchdog and the drop-in. Both are harmless once the upgrade's record is gone.
func (u *Upgrader) disarm(ctx context.Context) error {
	return errors.Join(u.Timers.Disarm(ctx, Watchdog), u.Host.Remove(bootPath), u.Host.Units.DaemonReload(ctx))
}

// current returns the base name of the binary that the unit runs. If that is still the plain file from the bootstrap, it first creates a
// hard link named by its hash.
func (u *Upgrader) current() (string, error) {
	at := filepath.Join(u.Host.Root, Program)
	if target, err := os.Readlink(at); err == nil {
		return filepath.Base(target), nil
	}
	sha, err := programs.Sum(u.Host, Program)
	if err != nil {
		return "", err
	}
	own := programs.Path(name, sha)
	if err := os.Link(at, filepath.Join(u.Host.Root, own)); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return path.Base(own), nil
}

// testProgram rejects a binary that does not run on this machine or reports another version.
func (u *Upgrader) testProgram(ctx context.Context, program, version string) error {
	r, err := u.Host.Commands.Run(ctx, host.Command{Path: filepath.Join(u.Host.Root, program), Args: []string{"--version"}, Timeout: tryTimeout})
	if err == nil && r.Exit != 0 {
		err = fmt.Errorf("exit %d: %s", r.Exit, strings.TrimSpace(string(r.Stderr)))
	}
	if err != nil {
		return errs.New(errs.Invalid, "cannot upgrade: the program does not run here: %w", err)
	}
	if got := strings.TrimSpace(string(r.Stdout)); version != "" && got != version {
		return errs.New(errs.Invalid, "cannot upgrade: the program says it is %q, not %q", got, version)
	}
	return nil
}

// Connected completes the upgrade to this binary, if there is one. Call it when a session begins.
func (u *Upgrader) Connected(ctx context.Context) error {
	release, err := u.Host.Lock(lockPath)
	if err != nil {
		return err
	}
	defer release()
	r, err := readRecord(u.Host, recordPath)
	if r == nil || err != nil {
		return err
	}
	linked, err := u.current()
	runsOtherBinary := u.Running != "" && u.Running != r.To
	if err != nil || linked != r.To || runsOtherBinary {
		return err // The new binary has not been started yet.
	}
	if err := u.Host.Remove(recordPath); err != nil {
		return err
	}
	if err := u.disarm(ctx); err != nil {
		u.Logger.Warn("cannot stop the watchdog, which will find nothing to do", "error", err)
	}
	u.Logger.Info("upgraded", "version", r.Version)
	return u.Programs.Prune(name, r.From, r.To)
}

// Left returns the time until a pending upgrade must be rolled back, and whether there is one. The agent must then call Undo itself, in
// case the watchdog is gone.
func (u *Upgrader) Left() (time.Duration, bool) {
	r, err := readRecord(u.Host, recordPath)
	if r == nil || err != nil {
		return 0, false
	}
	// A start time in the future, after the clock was set back, does not extend the wait.
	return max(min(time.Until(r.Began), 0)+watchdogAfter, 0), true
}

// Failed returns why the last upgrade was rolled back, or "". Call ClearFailed after reporting it.
func (u *Upgrader) Failed() (why string, at time.Time) {
	if r, _ := readRecord(u.Host, failedPath); r != nil {
		return fmt.Sprintf("the upgrade to %s was taken back: %s", r.Version, r.Why), r.Began
	}
	return "", time.Time{}
}

// ClearFailed clears the result of Failed.
func (u *Upgrader) ClearFailed() error { return u.Host.Remove(failedPath) }

// Undo rolls a pending upgrade back, starts the old binary, and reports whether there was one. The watchdog calls it in a process of the
// old binary.
func Undo(ctx context.Context, h *host.Host, why string) (bool, error) {
	rolledBack, err := rollBack(h, why, func(*record) bool { return true })
	if !rolledBack {
		return false, err
	}
	// Start the old binary even if the records could not be written, for example on a full disk.
	return true, errors.Join(err, h.Units.DaemonReload(ctx), h.Units.Restart(ctx, unit))
}

// Booted rolls back an upgrade that a reboot interrupted. The old binary calls it before the unit's main process starts.
func Booted(h *host.Host, bootID string) (bool, error) {
	return rollBack(h, "the machine was booted before it had a session with a server", func(r *record) bool {
		return r.BootID != "" && bootID != "" && r.BootID != bootID
	})
}

// rollBack points the link at the old binary again if there is a pending upgrade that wanted selects.
func rollBack(h *host.Host, why string, wanted func(*record) bool) (bool, error) {
	release, err := h.Lock(lockPath)
	if err != nil {
		return false, err
	}
	defer release()
	r, err := readRecord(h, recordPath)
	if r == nil || err != nil || !wanted(r) {
		return false, err
	}
	if err := relink(h, r.From); err != nil {
		return false, fmt.Errorf("cannot roll back the upgrade: %w", err)
	}
	r.Why = why
	return true, errors.Join(writeRecord(h, failedPath, r), h.Remove(recordPath), h.Remove(bootPath))
}

// relink atomically points the link at a binary in the same directory.
func relink(h *host.Host, to string) error {
	if hash, ok := strings.CutPrefix(to, name+"-"); !ok || len(hash) == 0 || strings.ContainsRune(to, '/') {
		return fmt.Errorf("cannot run %q: not a program of ours", to)
	} else if _, err := hex.DecodeString(hash); err != nil {
		return fmt.Errorf("cannot run %q: %w", to, err)
	}
	at := filepath.Join(h.Root, Program)
	if _, err := os.Stat(filepath.Join(filepath.Dir(at), to)); err != nil {
		return err
	}
	if err := os.Remove(at + ".new"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Symlink(to, at+".new"); err != nil {
		return err
	}
	if err := os.Rename(at+".new", at); err != nil {
		return err
	}
	return fsync.Dir(filepath.Dir(at))
}

// readRecord returns nil for a missing or corrupt record, which names no program to go back to.
func readRecord(h *host.Host, at string) (*record, error) {
	data, err := h.ReadFile(at)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", at, err)
	}
	r := &record{}
	if json.Unmarshal(data, r) != nil {
		return nil, nil
	}
	return r, nil
}

func writeRecord(h *host.Host, at string, r *record) error {
	if err := h.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return h.WriteFile(at, data, host.Attributes{Mode: 0o600})
}
