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

// checkAptLists returns the reason why apt cannot read a repository. A machine with a package lock installs from the Provisionr servers
// and may never have fetched apt's lists, so only there does it run apt-get update itself. It remembers a failure instead of running
// the command again.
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

// The agent's last apt-get update failed, and another program has refreshed the lists since. The failure is still reported while the
// agent is going to retry (retriedWithin), and is dropped afterwards.
func TestOnlyAnOldFailureEndsWithNewerLists(t *testing.T) {
	const lastErrorPath = conffile.StateDir + "/apt-answer"
	h := &host.Host{Root: t.TempDir()}
	writeBelowRoot(t, h, lastErrorPath, "refused")
	writeBelowRoot(t, h, packager.ListsDir+"/mirror_InRelease", "")
	for age, want := range map[time.Duration]string{time.Minute: "refused", 2 * retriedWithin: ""} {
		if err := os.Chtimes(h.Root+lastErrorPath, time.Time{}, time.Now().Add(-age)); err != nil {
			t.Fatal(err)
		}
		if got := NewUpdates(h).checkAptLists(t.Context()); got != want {
			t.Errorf("after %s: got %q, want %q", age, got, want)
		}
	}
}
