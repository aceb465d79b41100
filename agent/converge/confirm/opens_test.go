package confirm

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/provisionr/provisionr/agent/converge"
)

// blockedPort never answers.
const blockedPort = 2223

type opener struct {
	change
	port uint16
}

func (o opener) Guard() converge.Guard {
	return converge.Guard{Fingerprint: "same", Inbound: []uint16{22, o.port}, Opens: o.port}
}

// Safeguard: A change of the ssh port is undone if the new port does not answer.
func TestANewPortMustBeReachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeMachine(t)
		must(t, w.confirmer().Apply(t.Context(), opener{change{w, "first"}, 2222}))
		err := w.confirmer().Apply(t.Context(), opener{change{w, "second"}, blockedPort})
		if err == nil || !strings.Contains(err.Error(), "port 2223 could not be reached") || w.content() != "first" {
			t.Errorf("got %v and %q, want the change undone", err, w.content())
		}
	})
}
