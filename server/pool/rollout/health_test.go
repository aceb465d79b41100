package rollout_test

import (
	"testing"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/rollout"
	"github.com/provisionr/provisionr/server/state"
)

// A machine that does not respond fails a check that must pass on all machines, but not a check that must pass on one.
func TestNoAnswerPassesNoCheck(t *testing.T) {
	passing := &agentv1.Examination{Outcomes: []*agentv1.CheckOutcome{{Holds: true}}}
	for on, want := range map[string]string{"all": "check up does not hold on zk-2: no answer", "one": ""} {
		checks := []*provisionrv1.Check{{Name: "up", On: on}}
		asked := state.ChecksForAgent(checks)
		answers := []*rollout.Answer{{Machine: "zk-1", Asked: asked, Result: passing}, {Machine: "zk-2", Asked: asked}}
		if got := rollout.Judge(checks, answers); got != want {
			t.Errorf("on %s: got %q, want %q", on, got, want)
		}
	}
}
