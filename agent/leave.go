package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/converge/confirm"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/desired/programs"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/backup"
	"github.com/provisionr/provisionr/agent/upgrade"
	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/job"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// leaveUnit removes the agent leaveAfter it has restored the settings for a server, which is time enough to answer.
	leaveUnit  = "provisionr-leave"
	leaveAfter = 2 * time.Second
)

// Leave gives the machine its own settings back and removes the agent. It needs no server. The agent's records go only when all is
// restored and its program goes last, so Leave can be repeated after a failure or an interruption. It returns notes for a person.
func Leave(ctx context.Context, h *host.Host) ([]string, error) {
	if err := mayLeave(h); err != nil {
		return nil, err
	}
	if err := stopAgent(ctx, h); err != nil {
		return nil, fmt.Errorf("cannot stop the agent: %w", err)
	}
	notes, err := giveBack(ctx, h)
	if err == nil {
		syscall.Sync()
		err = removeAgent(ctx, h)
	}
	if err != nil {
		return notes, errs.New(errs.KindOf(err), "the agent is stopped, but the machine has not left: %w", err).
			WithHint("mend that, and run this command again")
	}
	return notes, nil
}

func mayLeave(h *host.Host) error {
	if backup.Restoring(h) {
		return errs.New(errs.Conflict, "cannot leave: a backup is half restored; finish that with `provisionr backup restore`")
	}
	return nil
}

// stopAgent ends the agent, and all that could start it or undo a change later.
func stopAgent(ctx context.Context, h *host.Host) error {
	for _, name := range []string{upgrade.Watchdog + ".timer", cloudinit.BootstrapUnit, cloudinit.AgentUnit, confirm.Watchdog + ".timer"} {
		u, err := h.Units.Unit(ctx, name)
		if err == nil && u.File == "enabled" {
			err = h.Units.Disable(ctx, name)
		}
		if err == nil && (u.Runs() || u.Changing()) {
			err = h.Units.Stop(ctx, name)
		}
		if err != nil {
			return err
		}
		h.Units.ResetFailed(ctx, name)
	}
	return nil
}

// giveBack restores the settings of every kind, even if some fail.
func giveBack(ctx context.Context, h *host.Host) (notes []string, failed error) {
	blank := &desired.State{Machine: &agentv1.MachineComponent{}, Pool: &agentv1.PoolComponent{}}
	if s, err := cached(h); err == nil {
		blank.Machine.Os = s.Machine.GetOs()
	}
	for _, k := range Kinds() {
		if k.Leave == nil {
			continue
		}
		if note, err := k.Leave(ctx, blank, h); err != nil {
			failed = errors.Join(failed, fmt.Errorf("cannot restore the %s settings: %w", k.Name, err))
		} else if note != "" {
			notes = append(notes, strings.ToValidUTF8(note, "?"))
		}
	}
	if failed != nil {
		return notes, failed
	}
	dir, err := resource.SaveOriginals(ctx, h)
	if err == nil && dir != "" {
		notes = append(notes, "the pool's files stay; those that they replaced are in "+dir)
	}
	return notes, err
}

// removeAgent deletes the agent's own files. The scripts of the pool's timers stay.
func removeAgent(ctx context.Context, h *host.Host) error {
	const units = "/etc/systemd/system/"
	remove := func(names ...string) error {
		for _, name := range names {
			if err := os.RemoveAll(filepath.Join(h.Root, name)); err != nil {
				return err
			}
		}
		return nil
	}
	if err := remove(units+cloudinit.BootstrapUnit, units+cloudinit.AgentUnit, units+cloudinit.AgentUnit+".d"); err != nil {
		return err
	}
	if err := h.Units.DaemonReload(ctx); err != nil {
		return err
	}
	names := append(halfWritten(h), confirm.Dir, RunDir, cloudinit.AuditPath, cloudinit.VolumesPath, cloudinit.ValuesPath)
	// Adoption refuses the machine while it has the bootstrap file. After an upgrade, the program is a link.
	last := []string{cloudinit.BootstrapPath, upgrade.Program}
	if target, err := os.Readlink(filepath.Join(h.Root, upgrade.Program)); err == nil {
		last = append(last, path.Join(programs.Dir, path.Base(target)))
	}
	entries, err := os.ReadDir(filepath.Join(h.Root, programs.Dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		if name := path.Join(programs.Dir, e.Name()); name != job.Dir && !slices.Contains(last, name) {
			names = append(names, name)
		}
	}
	if err := remove(append(names, last...)...); err != nil {
		return err
	}
	for _, dir := range []string{job.Dir, programs.Dir, path.Dir(cloudinit.BootstrapPath)} {
		_ = syscall.Rmdir(filepath.Join(h.Root, dir)) // It stays unless it is empty.
	}
	return nil
}

// halfWritten returns the temporary files that a killed attempt has left beside the main files that it restores. See [host.WriteFile].
func halfWritten(h *host.Host) (names []string) {
	for _, name := range []string{".hostname", ".hosts", ".resolv.conf", ".localtime", ".timezone", "ssh/.sshd_config", ".chrony.conf", "chrony/.chrony.conf"} {
		found, _ := fs.Glob(os.DirFS(h.Root), "etc/"+name+"."+strings.Repeat("[A-Z2-7]", 8)+".tmp") // The pattern is valid.
		names = append(names, found...)
	}
	return names
}

// leave restores the settings while the agent can still tell a server the result, and has systemd run [Leave] for the rest. After a
// failure the machine stays in audit mode.
func (a *Agent) leave(ctx context.Context) (_ *agentv1.LeaveResult, err error) {
	h, timers := a.config.Host, a.config.Parts.Timers
	if timers == nil {
		return nil, errs.New(errs.Unsupported, "this machine cannot remove its agent")
	}
	if !a.leaving.TryLock() {
		return nil, errs.New(errs.Conflict, "the machine is leaving already")
	}
	defer a.leaving.Unlock()
	if err := mayLeave(h); err != nil {
		return nil, err
	}
	// The restored settings differ from the pool's, which is a failure only if the machine stays.
	resume := a.reporter.pause()
	defer func() {
		if err != nil {
			resume()
			a.proofs.requestRound()
		}
	}()
	if err := a.setAudit(true); err != nil {
		return nil, err
	}
	// A run that only checks shows that the last one that changes has ended.
	if a.state.Load() != nil {
		if _, err := a.runner.Now(ctx); err != nil {
			return nil, err
		}
	}
	ctx = context.WithoutCancel(ctx) // Restoring may end the session.
	notes, err := giveBack(ctx, h)
	if err != nil {
		return nil, err
	}
	return &agentv1.LeaveResult{Notes: notes}, timers.Arm(ctx, leaveUnit, leaveAfter, []string{upgrade.Program, "leave", "--yes"})
}
