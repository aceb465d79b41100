package pkg

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/resource/internal/packager"
)

// While another program holds dpkg's lock, Check waits for it instead of reporting an interrupted transaction.
func TestRunningDpkgIsNotInterrupted(t *testing.T) {
	m := newMachine(t)
	m.write(packager.FrontendLock, "")
	// A numbered file in dpkg's updates directory means that a transaction is running or was interrupted.
	m.write(updatesPath+"/0001", "")
	_, free := lockInOtherProcess(t, m.path(packager.FrontendLock))
	defer free()
	synctest.Test(t, func(t *testing.T) {
		if d, err := m.resource("nano").Check(t.Context()); err != nil || !strings.HasPrefix(d.Diff, "another program") {
			t.Errorf("during a long transaction: %q, %v, want a diff about the other program", d.Diff, err)
		}
		// The other program finishes after a second, while Check is waiting.
		time.AfterFunc(time.Second, func() {
			if err := errors.Join(os.Remove(m.path(updatesPath+"/0001")), os.Remove(m.path(packager.FrontendLock))); err != nil {
				t.Error(err)
			}
		})
		if d, err := m.resource("nano").Check(t.Context()); err != nil || !d.Empty() {
			t.Errorf("during a short transaction: %q, %v, want no diff", d.Diff, err)
		}
	})
}
