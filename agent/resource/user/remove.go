package user

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/logins"
	"github.com/provisionr/provisionr/internal/errs"
)

// remove removes an account with its logins and scheduled jobs, and keeps its IDs from later accounts. It leaves the home directory, and
// the services that run as the account.
func remove(ctx context.Context, h *host.Host, reader *accounts.Reader, u accounts.User) error {
	if u.UID == 0 {
		return errs.New(errs.Invalid, "cannot remove account %s: its UID is 0", u.Name).WithHint("remove it from users")
	}
	db, err := reader.Load()
	if err != nil {
		return err
	}
	// If another account has the same UID, the processes and files are that one's too.
	ownsUID := db.IDs().Users.Holder(u.UID, u.Name) == ""
	if err := removeSchedules(h, u.Name); err != nil {
		return err
	}
	if ownsUID {
		if err := errors.Join(reader.RetireUser(ctx, u), removeAtJobs(h, u.UID), logins.End(ctx, h, u.UID)); err != nil {
			return err
		}
	}
	// --force removes an account that still has processes. It is unsafe if the group of the same name is another account's primary group,
	// which it would remove too (userdel(8)).
	args := []string{"--force", u.Name}
	group, hadGroup := db.Group(u.Name)
	if hadGroup && db.UserWithPrimaryGroup(group.GID, u.Name) != "" {
		args = args[1:]
	}
	if err := run(ctx, h, "userdel", args...); err != nil {
		return fmt.Errorf("cannot remove account %s: %w", u.Name, err)
	}
	if hadGroup {
		err = reader.RetireGroup(ctx, group)
	}
	if ownsUID {
		err = errors.Join(err, logins.End(ctx, h, u.UID)) // It could log in again until now.
	}
	return err
}

// removeSchedules removes an account's crontab, of which it keeps a copy, and its lingering (loginctl(1)).
func removeSchedules(h *host.Host, name string) error {
	for _, crontab := range []string{"/var/spool/cron/crontabs/" + name, "/var/spool/cron/" + name} {
		if !conffile.Exists(h, crontab) {
			continue
		}
		if err := conffile.Keep(h, crontab); err != nil {
			return err
		}
		if err := conffile.Remove(h, crontab); err != nil {
			return err
		}
	}
	return conffile.Remove(h, "/var/lib/systemd/linger/"+name)
}

// removeAtJobs removes the jobs of at(1) that belong to a UID.
func removeAtJobs(h *host.Host, uid int) (failed error) {
	for _, dir := range []string{"/var/spool/cron/atjobs", "/var/spool/at"} {
		jobs, err := conffile.Regular(h, dir, "[^.]*")
		failed = errors.Join(failed, err)
		for _, job := range jobs {
			if st, err := conffile.Stat(h, dir+"/"+job); err == nil && int(st.Uid) == uid {
				failed = errors.Join(failed, conffile.Remove(h, dir+"/"+job))
			}
		}
	}
	return failed
}

// remains is the resource that reports the services which still run as an account that is marked absent. They would not start again.
// It never stops one.
type remains struct {
	host     *host.Host
	accounts *accounts.Reader
	name     string
	// gone spares later checks the search through all processes.
	gone atomic.Bool
}

// Name implements converge.Resource.
func (r *remains) Name() string { return "account/" + r.name }

// Traits implements converge.Resource. The pool's services are first stopped or given another account, in the machine's turn.
func (*remains) Traits() converge.Traits {
	return converge.Traits{After: []string{"service", "user"}, WaitsForAll: true}
}

// Check implements converge.Resource.
func (r *remains) Check(context.Context) (converge.Change, error) {
	if r.gone.Load() {
		return converge.Change{}, nil
	}
	db, err := r.accounts.Load()
	if err != nil {
		return converge.Change{}, err
	}
	if _, exists := db.User(r.name); exists {
		return converge.Change{}, nil
	}
	retired, err := r.accounts.Retired()
	if err != nil {
		return converge.Change{}, err
	}
	var units []string
	if u, known := retired.Users[r.name]; known {
		units, err = unitsOf(r.host, u, anyProcess)
	}
	if err != nil || len(units) == 0 {
		r.gone.Store(err == nil)
		return converge.Change{}, err
	}
	return converge.Change{Diff: "account " + r.name + " is removed, but " + strings.Join(units, " and ") + " still runs as it"}, nil
}

// Apply implements converge.Resource.
func (r *remains) Apply(ctx context.Context) error {
	change, err := r.Check(ctx)
	if err != nil || change.Empty() {
		return err
	}
	return errs.New(errs.Conflict, "%s", change.Diff).WithHint("stop it, run it as another account, or list the account without absent")
}
