//go:build machine

package backup

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// The last snapshot of a replaced machine and the last before the data shrank are protected for keptFor. The last complete snapshot is
// protected for as long as later ones lack a path.
func TestSnapshotsAreKeptForTheStatedTime(t *testing.T) {
	r, now := newTestMachine(t), time.Now()
	// The tag machine=ID@TIME names the machine that made a snapshot, and the Unix time of its first. m2 has just replaced m1. m1's
	// time is 0, so the protection of the snapshot before it has long expired.
	first, second := []string{"uid=u1", "machine=m1@0"}, []string{"uid=u1", fmt.Sprint("machine=m2@", now.Unix())}
	all := []snapshot{
		{ID: "before-upgrade", Tags: []string{"uid=u1"}},
		{ID: "replaced", Tags: first},
		{ID: "large", Tags: second, shrankAfter: now},
		{ID: "whole", Tags: second, Paths: r.Paths},
		{ID: "partial", Tags: second, Paths: r.Paths, Lacks: r.Paths},
	}
	for later, want := range map[time.Duration]string{keptFor - time.Hour: "large replaced whole", keptFor: "whole"} {
		if got := strings.Join(slices.Sorted(maps.Keys(r.protectedSnapshots(all, now.Add(later)))), " "); got != want {
			t.Errorf("after %s, %q are kept, want %q", later, got, want)
		}
	}
}
