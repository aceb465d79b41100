package share

import (
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
)

func TestTakeEnforcesTotalAndPerHolderLimits(t *testing.T) {
	limit := &Limit{Total: 3, Each: 2}
	var releases []func()
	for _, id := range []string{"m-1", "m-1", "m-2"} {
		release, err := limit.Take(id)
		if err != nil {
			t.Fatal(err)
		}
		releases = append(releases, release)
	}
	if _, err := limit.Take("m-3"); !errs.Is(err, errs.Exhausted) {
		t.Errorf("Take beyond the total limit returned %v, want Exhausted", err)
	}
	releases[2]()
	if _, err := limit.Take("m-1"); !errs.Is(err, errs.Exhausted) {
		t.Errorf("Take beyond the holder's limit returned %v, want Exhausted", err)
	}
	releases[0]()
	releases[1]()
	if limit.active != 0 || len(limit.activeByHolder) != 0 {
		t.Errorf("after releasing everything, %d are active (%v), want none", limit.active, limit.activeByHolder)
	}
}
