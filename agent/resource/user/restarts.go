package user

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/interruption"
)

// resumeTimeout bounds the start of the units that were stopped for usermod.
const resumeTimeout = 5 * time.Minute

// serviceRestarter restarts the pool's services when the account that they run as changes.
type serviceRestarter struct {
	host *host.Host
	pool *starts.Pool
	// failed is the error of a usermod for which services were stopped. It prevents stopping them again until the desired state
	// changes.
	failed error
}

// runningAs returns the pool's services with a process of the account that passes a filter.
func (s *serviceRestarter) runningAs(ctx context.Context, u accounts.User, wanted func(process) bool) ([]string, error) {
	units, err := unitsOf(s.host, u, wanted)
	if err != nil {
		return nil, err
	}
	return s.pool.ServicesContaining(ctx, units...)
}

// describeRestart describes the restart of the services that runningAs returns.
func (s *serviceRestarter) describeRestart(ctx context.Context, u accounts.User, wanted func(process) bool) (interruption.List, error) {
	units, err := s.runningAs(ctx, u, wanted)
	return interruption.Restart(units, "account "+u.Name+" changes"), err
}

// changeGroups runs a program that changes an account's groups. It first marks the services with outdated processes for a restart, so
// that a crash cannot lose it. They restart once the machine may interrupt its services.
func (s *serviceRestarter) changeGroups(ctx context.Context, u accounts.User, outdated func(process) bool, program string, args ...string) error {
	units, err := s.runningAs(ctx, u, outdated)
	if err != nil {
		return err
	}
	if err := starts.AccountChanged(s.host, units); err != nil {
		return err
	}
	return run(ctx, s.host, program, args...)
}

// moveHome gives an account another home. usermod(8) refuses that while it has processes, so its services are stopped for that moment.
func (s *serviceRestarter) moveHome(ctx context.Context, u accounts.User, home string) error {
	units, err := s.unitsToStop(ctx, u)
	if err != nil {
		return err
	}
	// An earlier attempt has failed. Do not stop the services again for each retry.
	if len(units) > 0 && s.failed != nil {
		return s.failed
	}
	defer s.resume(ctx, units)
	for _, unit := range slices.Backward(units) {
		err = errors.Join(err, s.host.Units.Stop(ctx, unit))
	}
	if err == nil {
		err = run(ctx, s.host, "usermod", "--home", home, u.Name)
	}
	s.failed = nil
	if err != nil {
		s.failed = errs.New(errs.Conflict, "cannot change the home of account %s: %w", u.Name, err).
			WithHint("mend that, then have it tried again with systemctl restart provisionr-agent")
	}
	return s.failed
}

// resume starts units again after a change of the home directory, even if the agent is being stopped. It ignores errors, because a unit
// may need files that have yet to be written to the new home. The service's own resource retries and reports a failure.
func (s *serviceRestarter) resume(ctx context.Context, units []string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), resumeTimeout)
	defer cancel()
	for _, unit := range units {
		_ = s.host.Units.Start(ctx, unit)
	}
}

// unitsToStop returns the units that run as an account, and then those that systemd stops with them. It fails if stopping the pool's
// services would leave a process.
func (s *serviceRestarter) unitsToStop(ctx context.Context, u accounts.User) (units []string, err error) {
	list, err := processes(s.host, u)
	if err != nil {
		return nil, err
	}
	var queue []string
	for _, p := range list {
		if slices.Contains(queue, p.unit) {
			continue
		}
		holders, err := s.pool.ServicesContaining(ctx, p.unit)
		if err != nil {
			return nil, err
		}
		// The process belongs to none of the pool's services, so the agent may not stop it.
		if p.unit == "" || len(holders) == 0 {
			return nil, errs.New(errs.Conflict, "cannot change the home of account %s: %s runs as it", u.Name, cmp.Or(p.unit, "process "+p.pid)).
				WithHint("end it, or list its unit under services")
		}
		if err := s.canStart(holders[0]); err != nil {
			return nil, err
		}
		queue = append(queue, p.unit)
	}
	for ; len(queue) > 0; queue = queue[1:] {
		d, err := s.host.Units.Inspect(ctx, queue[0])
		if err != nil {
			return nil, err
		}
		if (d.Runs() || d.Changing()) && !slices.Contains(units, queue[0]) {
			units, queue = append(units, queue[0]), slices.Concat(queue, d.Parts, d.RequiredBy)
		}
	}
	return units, nil
}

// canStart returns an error if a service still has a file with which its reload failed, because it might not start again.
func (s *serviceRestarter) canStart(unit string) error {
	trial, err := starts.TrialOf(s.host, unit)
	for path, sum := range trial.Suspects {
		if now, err := starts.Hash(s.host, []string{path}); err != nil || now[path] == sum {
			return errs.New(errs.Conflict, "cannot stop %s for a new home: it has rejected %s", unit, path).
				WithHint("apply corrected files with the previous home first")
		}
	}
	return err
}

// homeChanges reports whether the account gets another home.
func (a *account) homeChanges(u accounts.User) bool {
	return a.want.Home != "" && u.Home != a.want.Home
}

// outdated returns a filter for the processes that lack a group that the account is about to get. Repairing drift selects none, because
// running processes keep their groups.
func (a *account) outdated(db *accounts.DB, u accounts.User) func(process) bool {
	lacks := lacksOneOf(db, a.missingGroups(db, u))
	return func(p process) bool { return lacks(p) || (!a.hasPrimaryGroup(db, u) && p.gid == u.GID) }
}

// interruptions names the services that must restart because the account's home or groups change, if any. The agent defers such a restart
// until the servers permit it.
func (a *account) interruptions(ctx context.Context) (interruption.List, error) {
	db, err := a.accounts.Load()
	if err != nil {
		return nil, err
	}
	switch u, exists := db.User(a.want.Name); {
	case !exists, a.want.Absent:
		return nil, nil
	case a.homeChanges(u):
		return a.services.describeRestart(ctx, u, anyProcess)
	default:
		return a.services.describeRestart(ctx, u, a.outdated(db, u))
	}
}

// applyRest applies everything except a new home while the restart is deferred, because keys and sudo rules must be revoked at once.
func (a *account) applyRest(ctx context.Context) error { return a.apply(ctx) }

// Apply implements converge.Resource.
func (a *account) Apply(ctx context.Context) error {
	if err := a.apply(ctx); err != nil || a.want.Absent {
		return err
	}
	db, err := a.accounts.Load()
	if err != nil {
		return err
	}
	u, _ := db.User(a.want.Name)
	if !a.homeChanges(u) {
		return nil
	}
	if err := a.services.moveHome(ctx, u, a.want.Home); err != nil {
		return err
	}
	return a.apply(ctx) // Write the keys to the new home.
}

// inGroup selects the processes that have a supplementary group.
func inGroup(db *accounts.DB, name string) func(process) bool {
	g, _ := db.Group(name)
	return func(p process) bool { return p.gid != g.GID && p.hasGroup(g.GID) }
}

// interruptions names the services that must restart to lose a revoked group, if any.
func (m *memberships) interruptions(ctx context.Context) (interruption.List, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	db, _, stale, err := m.read()
	if err != nil {
		return nil, err
	}
	var all []string
	for user, groups := range stale {
		u, _ := db.User(user)
		for _, g := range groups {
			units, err := m.services.runningAs(ctx, u, inGroup(db, g))
			if err != nil {
				return nil, err
			}
			all = append(all, units...)
		}
	}
	slices.Sort(all)
	return interruption.Restart(slices.Compact(all), "an account leaves a group"), nil
}

// applyRest revokes the memberships at once. Only the restart of the services is deferred.
func (m *memberships) applyRest(ctx context.Context) error { return m.Apply(ctx) }

// interruptions names the services that must restart when an account that has left the manifest gets back its original home or primary
// group, if any.
func (g *unlisted) interruptions(ctx context.Context) (interruption.List, error) {
	u, known, ok, err := g.find()
	// An account that the agent created (Added) is deleted, not restored.
	if err != nil || !ok || known.Added {
		return nil, err
	}
	if known.Before.Home == u.Home && known.Before.GID == u.GID {
		return nil, nil
	}
	return g.services.describeRestart(ctx, u, anyProcess)
}

// restore gives an account its original settings. It comes after the services' resources, so it restarts them itself.
func (g *unlisted) restore(ctx context.Context, u accounts.User, was *originalSettings) error {
	if err := run(ctx, g.host, "usermod", "--shell", was.Shell, "--gid", strconv.Itoa(was.GID), g.name); err != nil {
		return fmt.Errorf("cannot change account %s: %w", g.name, err)
	}
	if u.Home != was.Home {
		return g.services.moveHome(ctx, u, was.Home)
	}
	// Restart all of the account's services if its primary group has changed, and otherwise none.
	units, err := g.services.runningAs(ctx, u, func(process) bool { return u.GID != was.GID })
	for _, unit := range units {
		err = errors.Join(err, g.host.Units.Restart(ctx, unit))
	}
	return err
}

// lackingGroups names the services whose processes lack a listed group of their account, such as those that the pool does not list.
func lackingGroups(p *prove.Round) (all []string) {
	db, err := accounts.NewReader(p.Host).Load()
	if err != nil {
		return nil // The proof itself reports this error.
	}
	for _, want := range p.State.Pool.GetUsers() {
		if u, exists := db.User(want.Name); exists && len(want.Groups) > 0 {
			units, _ := unitsOf(p.Host, u, lacksOneOf(db, want.Groups))
			all = append(all, units...)
		}
	}
	return all
}
