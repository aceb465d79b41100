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
	// A survey of a locked machine fetches the package lists again after refetchAfter, or after refetchFailedAfter if that failed.
	refetchAfter       = 6 * time.Hour
	refetchFailedAfter = time.Minute
	// fetchListsTimeout leaves a part of surveyTimeout for the queries.
	fetchListsTimeout = 90 * time.Second
	// retriedWithin is longer than the agent waits before it repeats a failed update, if it repeats it at all.
	retriedWithin = 2 * time.Hour
)

// SetLocked says whether the machine installs from a lock. It then has no other reason to fetch package lists, so surveys do that.
func (u *Updates) SetLocked(locked bool) { u.locked.Store(locked) }

// checkAptLists returns why apt could not read a repository, or "". On a locked machine it first fetches the lists if that is due.
func (u *Updates) checkAptLists(ctx context.Context) string {
	recorded := failedAptUpdate(u.host)
	if !u.locked.Load() {
		return recorded
	}
	wait := refetchAfter
	if stale, _ := packager.Stale(u.host); stale || recorded != "" || u.fetchErr != nil { // Lists that cannot be examined are stale.
		wait = refetchFailedAfter
	}
	if time.Since(u.fetched) >= wait {
		// Unlike packager.Update this records nothing, so that a question cannot make a proof fail.
		args := packager.Options("-o", "Acquire::Retries=0", "-o", "Acquire::http::Timeout=10", "-o", "Acquire::https::Timeout=10",
			"-o", "APT::Update::Error-Mode=any", "update")
		u.fetchErr = packager.Run(ctx, u.host, "fetch the package lists", host.Command{Path: "apt-get", Args: args, Timeout: fetchListsTimeout})
		u.fetched = time.Now()
	}
	if u.fetchErr != nil {
		return u.fetchErr.Error()
	}
	return ""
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
