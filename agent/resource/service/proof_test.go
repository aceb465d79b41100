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

// The proof of services depends on the unit's current state, and on the error of the last convergence run. ErrTurn means that the run
// waited for permission to interrupt services.
func TestServicesAreJudgedAsTheyAreNow(t *testing.T) {
	const (
		proven   = agentv1.ProofState_PROOF_STATE_PROVEN
		failed   = agentv1.ProofState_PROOF_STATE_FAILED
		step     = agentv1.FailureKind_FAILURE_KIND_STEP
		unit     = agentv1.FailureKind_FAILURE_KIND_UNIT
		starting = agentv1.FailureKind_FAILURE_KIND_STARTING
	)
	for _, c := range []struct {
		name  string
		unit  host.Unit
		err   error
		state agentv1.ProofState
		kind  agentv1.FailureKind
	}{
		{"runs", host.Unit{Active: "active"}, nil, proven, 0},
		{"is stopped", host.Unit{Active: "inactive"}, nil, failed, starting},
		{"starts slowly", host.Unit{Active: "activating"}, nil, failed, starting},
		{"has done its work", host.Unit{Active: "inactive", Oneshot: true}, nil, proven, 0},
		{"is at work", host.Unit{Active: "activating", Oneshot: true}, nil, proven, 0},
		{"could not do its work", host.Unit{Active: "failed", Oneshot: true}, nil, failed, step},
		{"cannot be started", host.Unit{Active: "failed"}, &converge.Failure{Kind: unit}, failed, unit},
		{"is new and waits for a turn", host.Unit{Active: "inactive"}, converge.ErrTurn, failed, 0},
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
			judge(t.Context(), p)
			time.Sleep(time.Minute)
			if v := judge(t.Context(), p); v.State != c.state || v.Failure.GetKind() != c.kind {
				t.Errorf("%s: got %v, %v, want %v, %v", c.name, v.State, v.Failure, c.state, c.kind)
			}
		})
	}
}
