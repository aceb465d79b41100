package repo

import (
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

// A machine with a package lock starts no background apt update just after its first boot, which /etc/machine-id dates.
func TestNewLockedMachineDoesNotFetchListsUnasked(t *testing.T) {
	h, _, _ := hosttest.New(t)
	due := time.Now()
	a := &backgroundArchives{archives: &archives{host: &h}, next: due}
	if a.machineIsNew() {
		t.Error("a machine of unknown age counts as new, so it would never fetch its lists")
	}
	hosttest.Write(t, h, "/etc/machine-id", "1\n")
	if _, err := a.Check(t.Context()); err != nil || a.next != due {
		t.Errorf("Check = %v, want no error and no update started", err)
	}
}
