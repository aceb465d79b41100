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
	// refetchAfter is the age of the last attempt from which a survey of a locked machine fetches the package lists.
	refetchAfter = 24 * time.Hour
	// fetchListsTimeout applies to the wait for another update and to the fetch. Together they leave a part of surveyTimeout.
	fetchListsTimeout = 50 * time.Second
	// retriedWithin is longer than the agent waits before it repeats a failed update, if it repeats it at all.
	retriedWithin = 2 * time.Hour
)

// SetLocked says whether the machine installs from a lock. It may then be ready before it has fetched any package list.
func (u *Updates) SetLocked(locked bool) { u.locked.Store(locked) }

// checkAptLists returns why apt could not read a repository, or "". On a locked machine it first fetches the lists if that is due.
func (u *Updates) checkAptLists(ctx context.Context) string {
	if last, err := packager.Asked(u.host); err == nil && u.locked.Load() && time.Since(last.At) > refetchAfter {
		if err := packager.Update(ctx, u.host, fetchListsTimeout); err != nil {
			return err.Error()
		}
	}
	return failedAptUpdate(u.host)
}

// failedAptUpdate returns why the agent's last update failed, or "". An old failure ends when another program has checked all lists.
func failedAptUpdate(h *host.Host) string {
	last, err := packager.Asked(h)
	if err != nil {
		return err.Error()
	}
	unchecked := func(list *syscall.Stat_t) bool { return !linux.Ctime(list).After(last.At) }
	if time.Since(last.At) > retriedWithin && !slices.ContainsFunc(statAll(h, remoteReleases), unchecked) {
		return ""
	}
	return cmp.Or(last.Refusal, last.Outage)
}
