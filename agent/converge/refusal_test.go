package converge_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/provisionr/provisionr/agent/converge"
)

type refused struct{ serving }

func (refused) Vet(context.Context) error { return &converge.Refusal{Subject: "service/db"} }

// Safeguard: A change that a validate command refuses interrupts no service.
func TestRefusedChangeAsksForNoTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		up := true
		report := start(t).hold(t, refused{serving{heard: spoiled("file/a"), up: &up}}, serving{heard: spoiled("service/db", "file"), up: &up})
		for _, o := range report.Run.Outcomes {
			if !o.Refused() || o.Changed || o.Interrupts != "" || o.Failure().GetSubject() != "service/db" {
				t.Errorf("got %+v, want it refused by service/db", o)
			}
		}
	})
}
