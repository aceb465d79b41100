package updates

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestLockedPoolsWithUpdatesGetAdvice(t *testing.T) {
	got := lockAdvice([]*provisionrv1.MachineUpdates{
		{Pool: "web", PackageLock: "auto", Pending: 1}, {Pool: "web", PackageLock: "auto", Pending: 2},
		{Pool: "prod", PackageLock: "3f9c2a7be01d4c58", State: Older}, {Pool: "current", PackageLock: "auto"}, {Pool: "unlocked", Pending: 1},
	})
	want := []string{
		"The packages of pool prod are locked. To update them, put the ID of a newer lock in its manifest.",
		"The packages of pool web are locked. To update them, run `provisionr lock update web`.",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
