package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// start starts or restarts the unit, and records the hashes of its files. filesChanged means that they differ from its last successful
// start.
func (s *service) start(ctx context.Context, u host.Unit, todo steps, filesChanged bool) error {
	// Hash first, so that the next check notices changes made during the start.
	now, err := starts.Hash(s.host, s.watched)
	if err != nil {
		return err
	}
	loading, err := starts.Hash(s.host, s.want.ReloadOn)
	if err != nil {
		return err
	}
	if err := s.daemonReloadIfNeeded(ctx, filesChanged); err != nil {
		return err
	}
	if err := s.selfTest(ctx); err != nil {
		return err
	}
	all := maps.Clone(now)
	maps.Copy(all, loading)
	// If an earlier restart left the old processes running, an operator or a reboot may have replaced them since.
	alreadyRestarted, err := s.replacedSince(ctx, u, all)
	if err != nil {
		return err
	}
	var before map[string]string
	var failure error
	if !alreadyRestarted {
		current, processes, err := s.daemonProcesses(ctx)
		if err != nil {
			return err
		}
		// If the unit was down a moment ago and is running now, systemd has started it, for example for a client of its socket. Its
		// processes are then new, and must not be mistaken for survivors of a restart.
		startedMeanwhile := !u.Runs() && current.Runs()
		if !startedMeanwhile {
			before = processes
		}
		failure = s.launch(ctx, u, todo.has(restart), s.vitals.Starting(s.want.Name, all, filesChanged))
	}
	status, err := s.vitals.Look(ctx, s.want.Name)
	if err != nil {
		return errors.Join(failure, err)
	}
	// An error from the start job is not final while systemd is still working on the unit.
	if slices.Contains(status.Down, s.want.Name) || (failure != nil && !s.systemdIsBusy(ctx)) {
		return s.explain(ctx, append([]string{s.want.Name}, status.Down...), failure)
	}
	if filesChanged {
		if err := s.requireNewProcess(ctx, before, all); err != nil {
			return err
		}
	}
	if !s.canReload(ctx) {
		loading = nil // The reload stays due, and keeps failing.
	}
	// Record it even if a part has failed, so that retries do not restart the parts that work.
	return errors.Join(s.starts.Put(s.want.Name, now), starts.PutLoaded(s.host, s.want.Name, loading),
		starts.ClearEdits(ctx, s.host, s.want.Name), s.code.Started(), s.recordFilesLoaded())
}

// daemonReloadIfNeeded runs daemon-reload if needed, so that systemd sees the unit as it would at boot. A wrapper such as postgresql.service only
// groups other units, its parts. They may come from a generator, which derives them from the wrapper's configuration files at each
// daemon-reload (systemd.generator(7)).
func (s *service) daemonReloadIfNeeded(ctx context.Context, outdated bool) error {
	before, err := s.host.Units.Inspect(ctx, s.want.Name)
	// The unit of a SysV script also has RemainAfterExit, but runs a daemon of its own.
	script := !before.Oneshot && before.Populated && len(before.Parts) == 0
	wrapper := (before.Remains && !script) || strings.HasSuffix(s.want.Name, ".target")
	// Stale means that the unit's files have changed since systemd read them.
	due := before.Stale || (outdated && wrapper)
	if err != nil || !due {
		return err
	}
	if err := s.host.Units.DaemonReload(ctx); err != nil {
		return err
	}
	after, err := s.host.Units.Inspect(ctx, s.want.Name)
	if err != nil {
		return err
	}
	// A part that is no longer wanted would be restarted with the wrapper, without its configuration.
	for _, part := range before.Parts {
		if slices.Contains(before.Wants, part) && !slices.Contains(after.Wants, part) && slices.Contains(after.Parts, part) {
			err = errors.Join(err, s.host.Units.Stop(ctx, part))
		}
	}
	return err
}

// launch has systemd start or restart the unit. changed means that the unit has not been tried with its current files.
func (s *service) launch(ctx context.Context, u host.Unit, wantRestart, changed bool) error {
	// Only a restart lifts the start limit that the previous files may have run into.
	mayBeFixed := changed && u.Active == "failed" && strings.HasSuffix(s.want.Name, ".service")
	if !wantRestart && !mayBeFixed {
		return s.startUnit(ctx)
	}
	return s.host.Units.Restart(ctx, s.want.Name)
}

// systemdIsBusy reports whether systemd is still busy with the unit, which may outlast the wait for its job.
func (s *service) systemdIsBusy(ctx context.Context) bool {
	d, err := s.host.Units.Inspect(ctx, s.want.Name)
	return err == nil && (d.Changing() || d.Queued)
}

// startDownParts starts the unit's parts that are down. It uses restart, because start does nothing for a unit that systemd considers
// active.
func (s *service) startDownParts(ctx context.Context) error {
	down, err := s.vitals.Down(ctx, s.want.Name)
	if down = s.partsOf(down); err != nil || len(down) == 0 {
		return err
	}
	failures := make(map[string]error)
	for _, unit := range down {
		failures[unit] = s.host.Units.Restart(ctx, unit)
	}
	status, err := s.vitals.Look(ctx, s.want.Name)
	if down = s.partsOf(status.Down); err != nil || len(down) == 0 {
		return err
	}
	return s.explain(ctx, down, failures[down[0]])
}

// explain returns why units did not start. It prefers the diagnosis of the first unit that ran, and falls back on job, the error of
// systemd's start job, which may be nil.
func (s *service) explain(ctx context.Context, units []string, job error) error {
	for _, unit := range units {
		if f := s.vitals.Explain(ctx, unit); f != nil {
			return f
		}
	}
	if job == nil {
		job = fmt.Errorf("%s is not running after its start: see its conditions, and Type=oneshot if it does its work and ends", units[0])
	}
	// The unit's files have just changed. Only a converge.Failure makes the caller roll them back.
	if s.onTrial() {
		return &converge.Failure{Kind: agentv1.FailureKind_FAILURE_KIND_UNIT, Cause: job.Error()}
	}
	return job
}

// startUnit starts a stopped unit. systemd does not start a socket whose service is running, so that service is restarted.
func (s *service) startUnit(ctx context.Context) error {
	activatedService, err := s.socketService(ctx)
	if err == nil && activatedService != "" {
		err = s.host.Units.Stop(ctx, activatedService)
	}
	if err != nil {
		return err
	}
	if err = s.host.Units.Start(ctx, s.want.Name); err != nil {
		err = s.retryStart(ctx, err)
	}
	if activatedService != "" {
		err = errors.Join(err, s.host.Units.Start(ctx, activatedService))
	}
	return err
}

// retryStart handles a failed start. The unit may require one that is listed later, so it is retried after the missing units are
// written.
func (s *service) retryStart(ctx context.Context, cause error) error {
	// systemd is still working on the unit, so the start has not failed yet.
	if s.systemdIsBusy(ctx) {
		return nil
	}
	wrote, err := s.peers.writeMissing(ctx)
	if err != nil || !wrote {
		return errors.Join(cause, err)
	}
	return s.host.Units.Start(ctx, s.want.Name)
}
