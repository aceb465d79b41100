package repo

import (
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

// A machine with a package lock installs from the Provisionr servers, and runs apt-get update only in the background. It must not do so
// just after its first boot, when its services need the CPU.
func TestNewLockedMachineDoesNotFetchListsUnasked(t *testing.T) {
	h, _, _ := hosttest.New(t)
	due := time.Now()
	a := &backgroundListUpdater{listUpdater: &listUpdater{host: &h}, next: due}
	if a.machineIsNew() {
		t.Error("a machine of unknown age counts as new, so it would never fetch its lists")
	}
	// A fresh /etc/machine-id makes the machine new. Starting an update would advance a.next.
	hosttest.Write(t, h, "/etc/machine-id", "1\n")
	if _, err := a.Check(t.Context()); err != nil || a.next != due {
		t.Errorf("Check = %v, want no error and no update started", err)
	}
}
