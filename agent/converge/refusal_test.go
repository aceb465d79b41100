package converge_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/provisionr/provisionr/agent/converge"
)

// refused is a resource that would interrupt a running service, and whose change always fails validation.
type refused struct{ interrupting }

func (r refused) Check(ctx context.Context) (converge.Change, error) {
	change, err := r.interrupting.Check(ctx)
	change.Vet = func(context.Context) error { return &converge.Refusal{Subject: "service/db"} }
	return change, err
}

// Safeguard: A change that a validate command refuses interrupts no service.
func TestRefusedChangeAsksForNoTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		up := true
		// Run once on a machine that has no turn, the permission to restart a service. The file fails validation, which also blocks the
		// service that depends on it. Neither may change, or request a restart.
		report := startRunner(t).setWaiting(t, refused{interrupting{watchedResource: newDiffering("file/a"), up: &up}},
			interrupting{watchedResource: newDiffering("service/db", "file"), up: &up})
		for _, o := range report.Run.Outcomes {
			if !o.Refused() || o.Changed || len(o.Interruptions) > 0 || o.Failure().GetSubject() != "service/db" {
				t.Errorf("got %+v, want it refused by service/db", o)
			}
		}
	})
}
