package pkg

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
)

// aptWithExpiredKey counts its runs, which all fail.
type aptWithExpiredKey struct{ runs int }

func (a *aptWithExpiredKey) Run(context.Context, host.Command) (host.Result, error) {
	a.runs++
	return host.Result{Exit: 100, Stderr: []byte("E: EXPKEYSIG 0123")}, nil
}

// checkAptLists runs apt-get update only on a machine with a package lock, and remembers the failure instead of running it again.
func TestOnlyALockedMachineFetchesListsForAnAnswer(t *testing.T) {
	apt := &aptWithExpiredKey{}
	u := NewUpdates(&host.Host{Root: t.TempDir(), Commands: apt})
	if why := u.checkAptLists(t.Context()); why != "" || apt.runs != 0 {
		t.Errorf("without a lock: %q after %d runs, want no error and no run", why, apt.runs)
	}
	u.SetLocked(true)
	for range 2 {
		if why := u.checkAptLists(t.Context()); !strings.Contains(why, "key has expired") || apt.runs != 1 {
			t.Errorf("with a lock: %q after %d runs, want an expired key after 1 run", why, apt.runs)
		}
	}
}

// Newer package lists clear the error of a failed update only once that failure is old.
func TestOnlyAnOldFailureEndsWithNewerLists(t *testing.T) {
	const answer = conffile.StateDir + "/apt-answer"
	h := &host.Host{Root: t.TempDir()}
	writeBelowRoot(t, h, answer, "refused")
	writeBelowRoot(t, h, packager.ListsDir+"/mirror_InRelease", "")
	for age, want := range map[time.Duration]string{time.Minute: "refused", 2 * retriedWithin: ""} {
		if err := os.Chtimes(h.Root+answer, time.Time{}, time.Now().Add(-age)); err != nil {
			t.Fatal(err)
		}
		if got := NewUpdates(h).checkAptLists(t.Context()); got != want {
			t.Errorf("after %s: got %q, want %q", age, got, want)
		}
	}
}
