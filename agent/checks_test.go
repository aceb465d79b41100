package agent

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/converge/vitals"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/internal/machine/interruption"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// instantProver returns one successful proof (a result of verifying the machine) without delay.
type instantProver struct{}

func (instantProver) Own(context.Context, *desired.State) []*agentv1.Proof {
	return []*agentv1.Proof{proof("os", agentv1.ProofState_PROOF_STATE_PROVEN)}
}

func (instantProver) Peers(context.Context, *desired.State) []*agentv1.Proof { return nil }

// A slow health check does not delay the other proofs, but the hash of the desired state is reported as proven only once the check has
// finished. After a change to the machine, the check must run again.
func TestSlowChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		state := &atomic.Pointer[desired.State]{}
		state.Store(&desired.State{Hash: []byte("h"), Machine: &agentv1.MachineComponent{}, Pool: &agentv1.PoolComponent{Checks: []*agentv1.Check{{Name: "slow", Command: []string{"slow"}}}}})
		began := time.Now()
		var machine settling
		changed := func() { machine.recordRun(converge.Report{Epoch: state.Load(), First: true, Run: &converge.Run{}}) }
		changed()
		p := newProofScheduler(instantProver{}, state, machine.now)
		p.last = func() *converge.Run { return nil }
		p.examine = func(context.Context, *desired.State, *agentv1.Examine) (*agentv1.Examination, error) {
			time.Sleep(10 * time.Second)
			return &agentv1.Examination{Outcomes: []*agentv1.CheckOutcome{{Holds: true}}}, nil
		}
		var published []string
		p.done = func(set []*agentv1.Proof, _ bool, hash []byte) {
			published = append(published, fmt.Sprintf("%s: %d proofs of %q", time.Since(began), len(set), hash))
		}
		go func() { _ = p.run(ctx) }()
		p.requestRound()
		time.Sleep(15 * time.Second)
		changed()
		p.requestRound()
		time.Sleep(11 * time.Second)
		cancel()
		synctest.Wait()
		// The proof is published at 0s and, after the change, at 15s. Each time, the hash "h" follows when the 10-second check ends.
		if want := []string{`0s: 1 proofs of ""`, `10s: 2 proofs of "h"`, `15s: 2 proofs of ""`, `25s: 2 proofs of "h"`}; !slices.Equal(published, want) {
			t.Errorf("published %q, want %q", published, want)
		}
	})
}

func TestChecksStartAfterProofIntervalIfNoRunWakesThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		began := time.Now()
		new(proofScheduler).repeat(ctx, nil, healthCheckInterval, func() bool { cancel(); return true })
		if waited := time.Since(began); waited != proofInterval {
			t.Errorf("the first checks ran after %s, want %s", waited, proofInterval)
		}
	})
}

// The check "leader" must pass on one machine of the pool, and starts to pass here after 40 s. Until then it is polled often, while the
// passing check "serves" runs only as often as necessary.
func TestPollingAPoolWideCheckSkipsPassingChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := &atomic.Pointer[desired.State]{}
		pool := &agentv1.PoolComponent{Checks: []*agentv1.Check{{Name: "serves"}, {Name: "leader", On: "one"}}}
		state.Store(&desired.State{Hash: []byte("h"), Machine: &agentv1.MachineComponent{}, Pool: pool})
		p := newProofScheduler(instantProver{}, state, func() settleSnapshot { return settleSnapshot{hash: "h"} })
		p.last = func() *converge.Run { return nil }
		const elected = 40 * time.Second
		began, served, runs := time.Now(), time.Now(), map[string]int{}
		p.examine = func(_ context.Context, _ *desired.State, e *agentv1.Examine) (*agentv1.Examination, error) {
			if gap := time.Since(served); gap > healthCheckInterval {
				t.Errorf("a check that passes did not run for %s", gap)
			}
			examined := &agentv1.Examination{}
			for _, c := range e.Checks {
				if runs[c.Name]++; c.Name == "serves" {
					served = time.Now()
				}
				examined.Outcomes = append(examined.Outcomes, &agentv1.CheckOutcome{Holds: c.Name == "serves" || time.Since(began) >= elected})
			}
			return examined, nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		p.done = func(set []*agentv1.Proof, _ bool, _ []byte) {
			if slices.ContainsFunc(set, (*agentv1.Proof).GetHolds) {
				cancel()
			}
		}
		p.requestRound()
		_ = p.run(ctx)
		if late := time.Since(began) - elected; late > elected/proofRetryDivisor {
			t.Errorf("the leader was reported %s late", late)
		}
		if runs["serves"] > 5 {
			t.Errorf("runs = %v, want at most 5 of serves", runs)
		}
	})
}

// A check with "on: all" must pass on every machine, so its failure fails the proof. With "one" or "any", the servers evaluate the
// whole pool, so the machine's proof succeeds either way and only records yes or no. The command's arguments are never quoted.
func TestProofOfCheck(t *testing.T) {
	const proven, failed = agentv1.ProofState_PROOF_STATE_PROVEN, agentv1.ProofState_PROOF_STATE_FAILED
	s := &desired.State{Machine: &agentv1.MachineComponent{Name: "zk-1"}}
	for _, c := range []struct {
		on     string
		passes bool
		state  agentv1.ProofState
		found  string
	}{
		{on: "all", passes: true, state: proven, found: `zkcheck succeeds, with "leader"`},
		{on: "all", passes: false, state: failed, found: "exit 1"},
		{on: "one", passes: true, state: proven, found: `yes: zkcheck succeeds, with "leader"`},
		{on: "one", passes: false, state: proven, found: "no: exit 1"},
		{on: "any", passes: false, state: proven, found: "no: exit 1"},
	} {
		got := proofOf(s, &agentv1.Check{Name: "quorum", Command: []string{"zkcheck", "--password", "x"}, Expect: "leader", On: c.on},
			&agentv1.CheckOutcome{Holds: c.passes, Found: "exit 1"})
		if got.State != c.state || got.Found != c.found || got.Assumption != "check.quorum" || (got.Remedy == "") != (got.State == proven) {
			t.Errorf("on %s, passes=%v: proof = %v, want %s with %q", c.on, c.passes, got, c.state, c.found)
		}
	}
}

// Desired state "2" adds the check "new" to state "1", and both checks fail. The new check is only reported as unprovable until state
// "2" is fully applied, because its service may not be installed yet.
func TestNewCheckFailsOnlyOnceItsChangeIsInEffect(t *testing.T) {
	const failed, unprovable = agentv1.ProofState_PROOF_STATE_FAILED, agentv1.ProofState_PROOF_STATE_UNPROVABLE
	for name, c := range map[string]struct {
		settledIn string
		wait      error
		want      agentv1.ProofState
	}{
		"half applied":                        {settledIn: "1", want: unprovable},
		"package versions are not locked yet": {settledIn: "2", wait: converge.LockPending{}, want: unprovable},
		"applied":                             {settledIn: "2", want: failed},
	} {
		at, run := settleSnapshot{hash: "1"}, &converge.Run{}
		p := newProofScheduler(instantProver{}, &atomic.Pointer[desired.State]{}, func() settleSnapshot { return at })
		p.last = func() *converge.Run { return run }
		p.examine = func(context.Context, *desired.State, *agentv1.Examine) (*agentv1.Examination, error) {
			return &agentv1.Examination{Outcomes: []*agentv1.CheckOutcome{{}, {}}}, nil
		}
		checks := []*agentv1.Check{{Name: "old"}, {Name: "new"}}
		p.state.Store(&desired.State{Hash: []byte("1"), Pool: &agentv1.PoolComponent{Checks: checks[:1]}})
		p.runHealthChecks(t.Context())
		p.state.Store(&desired.State{Hash: []byte("2"), Pool: &agentv1.PoolComponent{Checks: checks}})
		at.hash, run.Outcomes = c.settledIn, []converge.Outcome{{Err: c.wait}}
		p.runHealthChecks(t.Context())
		if got := p.checked.proofs; got[0].State != failed || got[1].State != c.want {
			t.Errorf("%s: got %v, want the old check failed and the new one %s", name, got, c.want)
		}
	}
}

// During a planned restart, unit events trigger health checks but no full round of proofs, which would slow the service's start. In the
// cases, wait means that the machine still lacks its turn (the permission to restart), and shaky that the unit has only just gone down
// or come up.
func TestRestartInATurnRepeatsOnlyTheChecks(t *testing.T) {
	for name, c := range map[string]struct {
		wait, shaky bool
		rounds      int
	}{
		"in the turn":     {shaky: true},
		"before the turn": {wait: true, shaky: true, rounds: 1},
		"steady again":    {rounds: 1},
	} {
		a := &Agent{settling: settling{unstable: true}}
		a.proofs = newProofScheduler(instantProver{}, &a.state, a.settling.now)
		a.state.Store(&desired.State{Wait: c.wait})
		a.proofs.applied.Store(a.state.Load())
		a.lastRun.Store(&converge.Run{Outcomes: []converge.Outcome{{Interruptions: interruption.Restart([]string{"db"}, "")}}})
		a.unitChanged(vitals.Change{Shaky: c.shaky})
		if rounds, checks := len(a.proofs.wake), len(a.proofs.recheck); rounds != c.rounds || checks != 1 {
			t.Errorf("%s: got %d rounds of proofs and %d of checks, want %d and 1", name, rounds, checks, c.rounds)
		}
	}
}
