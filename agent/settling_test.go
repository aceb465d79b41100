package agent

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
)

// A machine has settled when it is stable enough to be verified; now().hash then names its desired state, and is empty before. After a
// file changes, the machine has settled at once. After a service starts, it has settled only when the service has run for a while,
// because the service may still crash.
func TestServicesSettleFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s settling
		run := func(resource string) time.Duration {
			return s.recordRun(converge.Report{Epoch: &desired.State{Hash: []byte("h")}, Run: &converge.Run{
				Outcomes: []converge.Outcome{{Resource: resource, Changed: true}},
			}})
		}
		if wait := run("file//etc/motd"); wait != 0 || s.now().hash != "h" {
			t.Errorf("a file settles after %s in state %q, want at once in h", wait, s.now().hash)
		}
		wait := run("service/app.service")
		if s.now().hash != "" {
			t.Error("a service that was just started has settled")
		}
		time.Sleep(wait)
		if s.now().hash != "h" {
			t.Errorf("it has not settled after %s", wait)
		}
	})
}
