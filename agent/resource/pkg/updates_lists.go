package pkg

import (
	"cmp"
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
	"github.com/provisionr/provisionr/internal/linux"
)

const (
	// refetchAfter is how long after the last attempt a machine with a package lock fetches its package lists again.
	refetchAfter = 24 * time.Hour
	// fetchListsTimeout applies both to waiting for another update and to the fetch. Twice its value is less than surveyTimeout.
	fetchListsTimeout = 50 * time.Second
	// retriedWithin is an upper bound on the time until the agent retries a failed update, if it retries at all.
	retriedWithin = 2 * time.Hour
)

// SetLocked sets whether the machine installs from a package lock, whose files come from the servers. Such a machine may become ready
// without ever having fetched a package list.
func (u *Updates) SetLocked(locked bool) { u.locked.Store(locked) }

// checkAptLists returns the reason why apt could not read a repository, or "". Pending updates are computed from apt's package lists,
// so this reason tells the user that they may be incomplete. On a machine with a package lock, it first runs apt-get update if the last
// attempt was over a day ago.
func (u *Updates) checkAptLists(ctx context.Context) string {
	if last, err := packager.LastUpdate(u.host); err == nil && u.locked.Load() && time.Since(last.At) > refetchAfter {
		if err := packager.Update(ctx, u.host, fetchListsTimeout); err != nil {
			return err.Error()
		}
	}
	return failedAptUpdate(u.host)
}

// failedAptUpdate returns why the agent's last apt-get update failed, or "". It ignores an old failure if another program has since
// refreshed all lists.
func failedAptUpdate(h *host.Host) string {
	last, err := packager.LastUpdate(h)
	if err != nil {
		return err.Error()
	}
	unchecked := func(list *syscall.Stat_t) bool { return !linux.Ctime(list).After(last.At) }
	if time.Since(last.At) > retriedWithin && !slices.ContainsFunc(statAll(h, remoteReleases), unchecked) {
		return ""
	}
	// Refusal is set if apt rejected a source, and Outage if it could not reach one.
	return cmp.Or(last.Refusal, last.Outage)
}
