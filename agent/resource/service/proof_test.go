package service

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// judge checks the pool's services. Each case gives a unit's current state and the error of the agent's last attempt to apply it,
// followed by the expected result and kind of failure. ErrTurn means that the attempt is waiting for permission to interrupt services.
// That wait has no kind of failure itself, and must not hide a unit that has really failed.
func TestServicesAreJudgedAsTheyAreNow(t *testing.T) {
	const (
		proven   = agentv1.ProofState_PROOF_STATE_PROVEN
		failed   = agentv1.ProofState_PROOF_STATE_FAILED
		step     = agentv1.FailureKind_FAILURE_KIND_STEP
		unit     = agentv1.FailureKind_FAILURE_KIND_UNIT
		starting = agentv1.FailureKind_FAILURE_KIND_STARTING
		noKind   = agentv1.FailureKind(0)
	)
	for _, c := range []struct {
		name  string
		unit  host.Unit
		err   error
		state agentv1.ProofState
		kind  agentv1.FailureKind
	}{
		{"runs", host.Unit{Active: "active"}, nil, proven, noKind},
		{"is stopped", host.Unit{Active: "inactive"}, nil, failed, starting},
		{"starts slowly", host.Unit{Active: "activating"}, nil, failed, starting},
		{"has done its work", host.Unit{Active: "inactive", Oneshot: true}, nil, proven, noKind},
		{"is at work", host.Unit{Active: "activating", Oneshot: true}, nil, proven, noKind},
		{"could not do its work", host.Unit{Active: "failed", Oneshot: true}, nil, failed, step},
		{"cannot be started", host.Unit{Active: "failed"}, &converge.Failure{Kind: unit}, failed, unit},
		{"is new and waits for a turn", host.Unit{Active: "inactive"}, converge.ErrTurn, failed, noKind},
		{"has failed and waits for a turn", host.Unit{Active: "failed"}, converge.ErrTurn, failed, step},
	} {
		synctest.Test(t, func(t *testing.T) {
			h, _, units := hosttest.New(t)
			units.Set("a.service", c.unit)
			s := &desired.State{Pool: &agentv1.PoolComponent{Services: []*agentv1.Service{{Name: "a.service", Running: true}}}}
			s.Vitals = s.Monitor(&h)
			run := func() (*converge.Run, error) {
				return &converge.Run{Outcomes: []converge.Outcome{{Resource: "service/a.service", Err: c.err}}}, nil
			}
			p := &prove.Round{Prover: &prove.Prover{Config: prove.Config{Host: &h}}, State: s, Run: run}
			// Check twice, a minute apart, so that a running unit has been up long enough to be considered stable.
			judge(t.Context(), p)
			time.Sleep(time.Minute)
			if v := judge(t.Context(), p); v.State != c.state || v.Failure.GetKind() != c.kind {
				t.Errorf("%s: got %v, %v, want %v, %v", c.name, v.State, v.Failure, c.state, c.kind)
			}
		})
	}
}
