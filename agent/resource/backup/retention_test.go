package backup

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/desired"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// The last snapshot of a replaced machine and the last before the data shrank are protected for keptFor. The last complete snapshot is
// protected for as long as later ones lack a path.
func TestSnapshotsAreKeptForTheStatedTime(t *testing.T) {
	paths, now := []string{"/data"}, time.Now()
	backups := &agentv1.Backups{Uid: "u1", Keep: map[string]uint32{"last": 1}}
	job := &Job{State: &desired.State{Pool: &agentv1.PoolComponent{Backups: backups}}}
	// The tag machine=ID@TIME names the machine that made a snapshot, and the Unix time of its first. m2 has just replaced m1. m1's
	// time is 0, so the protection of the snapshot before it has long expired.
	first, second := []string{"uid=u1", "machine=m1@0"}, []string{"uid=u1", fmt.Sprint("machine=m2@", now.Unix())}
	all := []snapshot{
		{ID: "before-upgrade", Tags: []string{"uid=u1"}},
		{ID: "early", Tags: first},
		{ID: "undamaged", Tags: first},
		{ID: "replaced", Tags: first},
		{ID: "large", Tags: second, shrankAfter: now},
		{ID: "whole", Tags: second, Paths: paths},
		{ID: "partial", Tags: second, Paths: paths, Lacks: paths},
	}
	for later, want := range map[time.Duration]string{keptFor - time.Hour: "large replaced undamaged whole", keptFor: "whole"} {
		if got := strings.Join(slices.Sorted(maps.Keys(job.protectedSnapshots(all, now.Add(later)))), " "); got != want {
			t.Errorf("after %s, %q are kept, want %q", later, got, want)
		}
	}
}
