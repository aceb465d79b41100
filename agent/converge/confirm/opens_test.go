package confirm

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/provisionr/provisionr/agent/converge"
)

// blockedPort is a port that the fake server can never reach: see fakeMachine.Confirm.
const blockedPort = 2223

// sshPortChange is a change that writes the fake machine's rules file and adds an SSH port. All such changes have the same fingerprint,
// because a new port must be probed even if its configuration was confirmed before.
type sshPortChange struct {
	change
	port uint16
}

func (o sshPortChange) Traits() converge.Traits { return converge.Traits{Guard: o.guard} }

func (o sshPortChange) guard() converge.Guard {
	return converge.Guard{Fingerprint: "same", Inbound: []uint16{22, o.port}, Opens: o.port, Undo: o.undo}
}

// Safeguard: A change of the ssh port is undone if the new port does not answer.
func TestANewPortMustBeReachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeMachine(t)
		// Port 2222 is reachable, so the first change stays. The second is rolled back, which restores the content "first".
		must(t, w.confirmer().Apply(t.Context(), sshPortChange{change{w, "first"}, 2222}))
		err := w.confirmer().Apply(t.Context(), sshPortChange{change{w, "second"}, blockedPort})
		if err == nil || !strings.Contains(err.Error(), "port 2223 could not be reached") || w.content() != "first" {
			t.Errorf("got %v and %q, want the change undone", err, w.content())
		}
	})
}
