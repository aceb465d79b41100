package agent

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// provenEvery is the interval between rounds while all proofs hold, with 10% jitter.
	provenEvery = 5 * time.Minute
	// While a proof fails, the interval is 1/proofShare of the time it has been failing, between firstProof and lastProof. The delay in
	// noticing a recovery is thus proportional to the outage.
	firstProof = 500 * time.Millisecond
	lastProof  = time.Minute
	proofShare = 8
	// waitingProof replaces firstProof while the machine waits for another. Proofs are bound to fail then, and a round follows the wait.
	waitingProof = 15 * time.Second
)

// Prover proves assumptions: package prove.
type Prover interface {
	// Own proves assumptions about this machine, and Peers those about others.
	Own(context.Context, *desired.State) []*agentv1.Proof
	Peers(context.Context, *desired.State) []*agentv1.Proof
}

// proofs schedules proofs and health checks.
type proofs struct {
	prover Prover
	state  *atomic.Pointer[desired.State]
	// settled returns the machine's current moment.
	settled func() moment
	// last returns the newest finished run, or nil.
	last func() *converge.Run
	// applied is the state that last is of.
	applied atomic.Pointer[desired.State]
	// done receives each complete set. The hash is that of the desired state, if all the proofs were made under the same one.
	done func(set []*agentv1.Proof, all bool, hash []byte)
	// examine is Parts.Examine.
	examine func(context.Context, *desired.State, *agentv1.Examine) (*agentv1.Examination, error)
	// published is Parts.Published.
	published func(context.Context, *desired.State) []*agentv1.Proof
	// wake, recheck and wakePorts are signalled when something may have changed.
	wake, recheck, wakePorts chan struct{}
	// proving, checking and provingPorts serialize the rounds of each kind.
	proving, checking, provingPorts sync.Mutex
	// requested makes the next round run every health check. lastChecked is when one last did; checking guards it.
	requested   atomic.Bool
	lastChecked time.Time
	// inEffect is the last configuration in which the machine had settled at a round of checks, or nil. checking guards it.
	inEffect *agentv1.PoolComponent
	// proving guards reuse.
	reuse reuse

	// mu guards the newest sets.
	mu     sync.Mutex
	proven set
	// checked is separate so that no proof waits for a health check, which may take minutes.
	checked set
	// ports is separate so that waiting for a published port, which may never open, repeats nothing else.
	ports set
}

// set holds the proofs of one round.
type set struct {
	proofs []*agentv1.Proof
	at     moment
}

func newProofs(p Prover, state *atomic.Pointer[desired.State], settled func() moment) *proofs {
	return &proofs{
		prover: p, state: state, settled: settled,
		wake: make(chan struct{}, 1), recheck: make(chan struct{}, 1), wakePorts: make(chan struct{}, 1),
	}
}

// requestRound asks for a new set soon: something may have changed.
func (p *proofs) requestRound() {
	notify(p.wake)
	p.requestChecks()
}

// requestChecks asks only for the health checks and the published ports, which show whether the machine serves.
func (p *proofs) requestChecks() {
	p.requested.Store(true)
	notify(p.recheck)
	notify(p.wakePorts)
}

// stateToProve returns the desired state and the current moment, whose hash is empty until the machine has settled in that state.
func (p *proofs) stateToProve() (*desired.State, moment) {
	s, at := p.state.Load(), p.settled()
	if s == nil || at.hash != string(s.Hash) {
		at.hash = ""
	}
	return s, at
}

// prove runs the proofs and reports whether all hold. Without a desired state it does nothing. If all is set, it also runs the
// health checks and reports unchanged proofs.
func (p *proofs) prove(ctx context.Context, all bool) bool {
	if all {
		p.check(ctx)
		p.provePorts(ctx)
	}
	p.proving.Lock()
	defer p.proving.Unlock()
	s, at := p.stateToProve()
	if s == nil {
		return true
	}
	applied, first := p.applied.Load(), p.last()
	halfApplied := applied != nil && !bytes.Equal(applied.Hash, s.Hash) && !all
	if halfApplied && p.proven.proofs == nil {
		// The agent got a new state just after it started, as after its upgrade. The servers keep its earlier results until the round that
		// follows the run.
		return true
	}
	p.reuse.begin(s.Hash, at, all)
	var own, peers []*agentv1.Proof
	var both sync.WaitGroup
	both.Go(func() { own = p.prover.Own(prove.WithRecent(ctx, p.reuse.own), s) })
	both.Go(func() { peers = p.prover.Peers(prove.WithRecent(ctx, p.reuse.peers), s) })
	both.Wait()
	if ctx.Err() != nil {
		return false // cancelled, so the result is meaningless
	}
	// The machine may have got its turn meanwhile, so a proof may have seen either run.
	excuseDeferred(own, first)
	excuseDeferred(own, p.last())
	dropWarningsOfUnproven(own)
	if halfApplied {
		keepUnreached(own, p.proven.proofs)
	}
	holds := p.publish(&p.proven, set{append(own, peers...), at}, all)
	p.reuse.retrying = !holds
	if all && !holds {
		// This round was outside the schedule, which would otherwise leave the machine degraded for up to provenEvery.
		notify(p.wake)
	}
	return holds
}

// publish replaces one part of the latest proofs, publishes them, and reports whether that part holds.
func (p *proofs) publish(part *set, is set, all bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	*part = is
	if p.proven.proofs != nil {
		var hash []byte
		together := p.proven.at == p.checked.at || len(p.state.Load().Pool.GetChecks()) == 0
		together = together && (p.proven.at == p.ports.at || !p.provesPorts(p.state.Load()))
		if undisturbed := p.proven.at.shakes == p.settled().shakes; together && undisturbed {
			hash = []byte(p.proven.at.hash)
		}
		p.done(slices.Concat(p.proven.proofs, p.checked.proofs, p.ports.proofs), all, hash)
	}
	return !slices.ContainsFunc(is.proofs, func(one *agentv1.Proof) bool { return one.State != agentv1.ProofState_PROOF_STATE_PROVEN })
}

// between calls f while no set is being published.
func (p *proofs) between(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

// run proves until ctx ends.
func (p *proofs) run(ctx context.Context) error {
	var others sync.WaitGroup
	others.Go(func() { p.repeat(ctx, p.wakePorts, checkedEvery, func() bool { return p.provePorts(ctx) }) })
	others.Go(func() { p.repeat(ctx, p.recheck, checkedEvery, func() bool { return !p.stillNo(ctx) && p.check(ctx) }) })
	p.repeat(ctx, p.wake, provenEvery, func() bool { return p.prove(ctx, false) })
	others.Wait()
	return nil
}

// shortestRetry returns the least time between a round that has failed and the next.
func (p *proofs) shortestRetry() time.Duration {
	if run := p.last(); run != nil && run.AwaitsOthers() {
		return waitingProof
	}
	return firstProof
}

// repeat calls prove when woken and at intervals, which are shorter while it returns false.
func (p *proofs) repeat(ctx context.Context, wake <-chan struct{}, every time.Duration, prove func() bool) {
	// The end of the first run wakes it. Earlier checks would only fail and retry, which slows that run on a small machine.
	timer := time.NewTimer(provenEvery)
	defer timer.Stop()
	var since time.Time // start of the current failure
	for {
		select {
		case <-ctx.Done():
			return
		case <-wake:
			since = time.Time{}
		case <-timer.C:
		}
		next := every + rand.N(every/5) - every/10
		if prove() {
			since = time.Time{}
		} else {
			if since.IsZero() {
				since = time.Now()
			}
			next = min(max(time.Since(since)/proofShare, p.shortestRetry()), lastProof, next)
		}
		timer.Reset(next)
	}
}
