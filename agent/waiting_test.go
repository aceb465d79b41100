package agent

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/provisionr/provisionr/agent/converge"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// A machine that waits serves as before: what it waits with alone must not take it out of service.
func TestProofsHoldWhileAChangeWaits(t *testing.T) {
	waits := fmt.Errorf("%w: restart db", converge.ErrTurn)
	for _, c := range []struct {
		name       string
		assumption string
		outcomes   []converge.Outcome
		holds      bool
	}{
		{"the file waits", "files", []converge.Outcome{{Resource: "file//a", Err: waits}, {Resource: "file//b"}}, true},
		{"another file fails", "files", []converge.Outcome{{Resource: "file//a", Err: waits}, {Resource: "file//b", Err: errors.New("disk full")}}, false},
		{"nothing of it waits", "services", []converge.Outcome{{Resource: "file//a", Err: waits}, {Resource: "service/db"}}, false},
		{"one that no resource stands for", "clock", []converge.Outcome{{Resource: "file//a", Err: waits}}, false},
	} {
		p := &agentv1.Proof{Assumption: c.assumption, State: agentv1.ProofState_PROOF_STATE_FAILED, Found: "differs", Remedy: "none"}
		excuseDeferred([]*agentv1.Proof{p}, &converge.Run{Outcomes: c.outcomes})
		if holds := p.State == agentv1.ProofState_PROOF_STATE_PROVEN; holds != c.holds || holds != strings.Contains(p.Found, "waits for its turn") {
			t.Errorf("%s: %v", c.name, p)
		}
	}
}

func TestWhatIsToldOfATurnIsBounded(t *testing.T) {
	run := &converge.Run{}
	for i := range 40 {
		run.Outcomes = append(run.Outcomes, converge.Outcome{Interrupts: fmt.Sprint(i%20, strings.Repeat("ö", 200))}, converge.Outcome{Interrupts: "\xff"})
	}
	list := interrupted(run)
	if len(list) != maxInterrupts {
		t.Errorf("%d are told", len(list))
	}
	for _, what := range list {
		if len(what) > maxInterrupt || !utf8.ValidString(what) {
			t.Errorf("told %q", what)
		}
	}
	if message := turnMessage(list); !utf8.ValidString(message) || len(message) > 1<<10 {
		t.Errorf("message %q", message)
	}
}
