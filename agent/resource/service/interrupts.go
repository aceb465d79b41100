package service

import (
	"context"
	"errors"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/agent/resource/internal/systemdunit"
	"github.com/provisionr/provisionr/internal/machine/interruption"
)

// interruptions returns the restarts that Apply would cause, or else the reloads.
func (s *service) interruptions(ctx context.Context) (interruption.List, error) {
	if restarts, err := s.restarts(ctx); err != nil || len(restarts) > 0 {
		return restarts, err
	}
	return s.reloads(ctx)
}

// restarts describes the stop or restart that Apply would cause, such as "restart web.service: changed since its start: /etc/web.conf", if
// any. The agent defers such a change until the servers permit it. A service that has never run reports the pending stops and restarts of
// other services instead, so that it waits for them, since it may need their ports.
func (s *service) restarts(ctx context.Context) (interruption.List, error) {
	fresh, err := s.New(ctx)
	if err != nil || !fresh {
		return s.ownInterruption(ctx)
	}
	what, err := s.peers.unlisted.interruptions(ctx)
	for _, other := range s.peers.services {
		if len(what) > 0 || err != nil {
			break
		}
		what, err = other.ownInterruption(ctx)
	}
	return what, err
}

// peers gives each service access to the pool's other services, and to the resource that cleans up after removed services.
type peers struct {
	unlisted *unlisted
	services []*service
	// kinds are the other kinds of resources of the desired state.
	kinds []resource.Kind
	state *desired.State
	// order caches the start order, once it is known for all services.
	order *unitOrder
}

// writeMissing writes the units that do not exist yet and may start, and reports whether there were any.
func (p *peers) writeMissing(ctx context.Context) (wrote bool, err error) {
	for _, other := range p.services {
		unwritten := other.want.Content != nil && !conffile.Exists(other.host, contentPath(other.want.Name))
		if !unwritten || other.renderErr != nil || other.startupPending(ctx) || other.vetUnitFiles(ctx) != nil {
			continue
		}
		u, err := other.host.Units.Unit(ctx, other.want.Name)
		if err == nil && !missing(u) {
			continue
		}
		if err == nil {
			err = other.write(ctx)
		}
		if err != nil {
			return wrote, err
		}
		wrote = true
	}
	return wrote, nil
}

// ownInterruption describes the pending stop or restart of this service, or of a template's instances.
func (s *service) ownInterruption(ctx context.Context) (interruption.List, error) {
	if s.renderErr != nil {
		return nil, nil
	}
	if host.IsTemplate(s.want.Name) {
		for _, other := range s.peers.services {
			if templateOf(other.want.Name) == s.want.Name {
				if what, err := other.ownInterruption(ctx); len(what) > 0 || err != nil {
					return what, err
				}
			}
		}
		return nil, nil
	}
	u, err := s.host.Units.Unit(ctx, s.want.Name)
	// Starting a unit interrupts nothing, except for a socket whose service is running: that service must be restarted.
	if err == nil && !u.Runs() && s.want.Running {
		activatedService, err := s.socketService(ctx)
		if err != nil || activatedService == "" {
			return nil, err
		}
		return interruption.Restart([]string{activatedService}, s.want.Name+" starts before it"), nil
	}
	// A stopped unit has nothing to interrupt, and neither has a timer or path unit (!Serves).
	if err != nil || !u.Runs() || !starts.Serves(s.want.Name) {
		return nil, err
	}
	if !s.want.Running {
		// An idle unit, such as a oneshot at work, is left to finish.
		if s.idle(u) {
			return nil, nil
		}
		return interruption.Stop([]string{s.want.Name}, "the manifest lists it as stopped"), nil
	}
	if s, err = s.withTrial(); err != nil {
		return nil, err
	}
	current, status, lookErr := s.assess(ctx, u)
	why, whyErr := s.outdatedAfter(ctx, u)
	// A change that has begun is completed even if the machine has lost its turn, which is its permission to interrupt services.
	current.turn, err = s.starts.Begun(s.want.Name, s.watched)
	current.outdated = why != "" && !s.alreadyRestarted(status)
	if err := errors.Join(lookErr, whyErr, err); err != nil || !decide(current).has(awaitTurn) {
		return nil, err
	}
	return interruption.Restart([]string{s.want.Name}, why), nil
}

// outdatedAfter returns why the unit will need a restart once its own unit files have been written, or "".
func (s *service) outdatedAfter(ctx context.Context, u host.Unit) (string, error) {
	// A restart is already due, after a rollback or after a restart that left the old processes running.
	if s.trial.RestartOwed || conffile.Exists(s.host, s.survivorsPath()) {
		return s.outdated(ctx, u)
	}
	now, err := s.hashAfter()
	if err != nil {
		return "", err
	}
	changed, err := s.changed(now)
	if err != nil || len(changed) > 0 {
		return "changed since its start: " + strings.Join(changed, ", "), err
	}
	if why, err := s.runsWithEdit(ctx); err != nil || why != "" {
		return why, err
	}
	replacedFile, err := s.replacedCode(ctx, u)
	if err != nil || replacedFile == "" {
		return "", err
	}
	return replacedFile + " was replaced", nil
}

// New implements converge.Service: a unit is new if it is not running and the agent has never started it.
func (s *service) New(ctx context.Context) (bool, error) {
	known, err := s.starts.Known(s.want.Name)
	if err != nil || known || !s.want.Running {
		return false, err
	}
	u, err := s.host.Units.Unit(ctx, s.want.Name)
	return err == nil && !u.Runs(), err
}

// hashAfter returns the hashes of the files that the unit will be started with, once its own are written.
func (s *service) hashAfter() (map[string]string, error) {
	now, err := starts.Hash(s.host, s.watched)
	if err != nil {
		return nil, err
	}
	for _, unit := range s.units {
		files, err := s.unrejectedUnitFiles(unit)
		if err != nil {
			return nil, err
		}
		for _, f := range files {
			if _, watched := now[f.Path]; watched && !f.Absent {
				now[f.Path] = starts.Sum(f.Content)
			}
		}
	}
	return now, nil
}

// interruptions names the running units that Apply would stop because they have left the manifest, if any.
func (l *unlisted) interruptions(ctx context.Context) (interruption.List, error) {
	found, err := l.find()
	if err != nil {
		return nil, err
	}
	var stop []string
	for _, unit := range found.instances {
		u, err := l.host.Units.Unit(ctx, unit)
		if err != nil {
			return nil, err
		}
		if !stopped(u) {
			stop = append(stop, unit)
		}
	}
	for _, unit := range found.units {
		stops, err := systemdunit.Stops(ctx, l.host, unit)
		if err != nil {
			return nil, err
		}
		if stops && starts.Serves(unit) {
			stop = append(stop, unit)
		}
	}
	return interruption.Stop(stop, "no longer listed"), nil
}
