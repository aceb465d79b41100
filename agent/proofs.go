package agent

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// provenEvery is the time between sets of proofs while all are proven, varied by a tenth.
	provenEvery = 5 * time.Minute
	// firstProof and lastProof bound the wait while one is not. In between it is an eighth of the time for which that has been
	// so: a machine that becomes right is proven with little delay, however long that took, and a pool grows as fast.
	firstProof = 500 * time.Millisecond
	lastProof  = time.Minute
	proofShare = 8
)

// Prover proves assumptions: package prove.
type Prover interface {
	// Own proves those about the machine itself, Peers those about others.
	Own(context.Context, *desired.State) []*agentv1.Proof
	Peers(context.Context, *desired.State) []*agentv1.Proof
}

// proofs has assumptions proven when there is reason to.
type proofs struct {
	prover Prover
	state  *atomic.Pointer[desired.State]
	// settled returns what the machine is at present.
	settled func() moment
	// last returns the newest finished run, or nil.
	last func() *converge.Run
	// done is called with each whole set, and with the hash of the desired state that all of it was made under, if there is one.
	done func(set []*agentv1.Proof, all bool, hash []byte)
	// examine makes the checks of the pool; see Parts.
	examine func(context.Context, *desired.State, *agentv1.Examine) (*agentv1.Examination, error)
	// wake and recheck are signalled when something may have changed.
	wake, recheck chan struct{}
	// proving and checking are held by who makes a set.
	proving, checking sync.Mutex

	// mu guards the newest sets.
	mu     sync.Mutex
	proven set
	// checked are the checks: a command may take minutes, and no other proof waits for it.
	checked set
}

// set is proofs that were begun at the same moment.
type set struct {
	proofs []*agentv1.Proof
	at     moment
}

func newProofs(p Prover, state *atomic.Pointer[desired.State], settled func() moment) *proofs {
	return &proofs{prover: p, state: state, settled: settled, wake: make(chan struct{}, 1), recheck: make(chan struct{}, 1)}
}

// requestRound asks for a new set soon: something may have changed.
func (p *proofs) requestRound() {
	for _, c := range []chan struct{}{p.wake, p.recheck} {
		select {
		case c <- struct{}{}:
		default:
		}
	}
}

// stateToProve returns the desired state to prove, and the moment, without the hash of a state that the machine does not have yet.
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
	}
	p.proving.Lock()
	defer p.proving.Unlock()
	s, at := p.stateToProve()
	if s == nil {
		return true
	}
	first := p.last()
	var own, peers []*agentv1.Proof
	var both sync.WaitGroup
	both.Go(func() { own = p.prover.Own(ctx, s) })
	both.Go(func() { peers = p.prover.Peers(ctx, s) })
	both.Wait()
	if ctx.Err() != nil {
		return false // cut short: it says nothing about the machine
	}
	// The machine may have got its turn meanwhile, so a proof may have seen either run.
	asBefore(own, first)
	asBefore(own, p.last())
	return p.publish(&p.proven, set{append(own, peers...), at}, all)
}

// publish replaces one part of the latest proofs, publishes them, and reports whether that part holds.
func (p *proofs) publish(part *set, is set, all bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	*part = is
	if p.proven.proofs != nil {
		var hash []byte
		if s := p.state.Load(); p.proven.at == p.checked.at || len(s.Pool.GetChecks()) == 0 {
			hash = []byte(p.proven.at.hash)
		}
		p.done(slices.Concat(p.proven.proofs, p.checked.proofs), all, hash)
	}
	return !slices.ContainsFunc(is.proofs, func(one *agentv1.Proof) bool { return one.State != agentv1.ProofState_PROOF_STATE_PROVEN })
}

// run proves until ctx ends.
func (p *proofs) run(ctx context.Context) error {
	var both sync.WaitGroup
	both.Go(func() { repeat(ctx, p.recheck, checkedEvery, func() bool { return p.check(ctx) }) })
	repeat(ctx, p.wake, provenEvery, func() bool { return p.prove(ctx, false) })
	both.Wait()
	return nil
}

// repeat proves whenever it is woken, at intervals, and more often while not all is proven.
func repeat(ctx context.Context, wake <-chan struct{}, every time.Duration, prove func() bool) {
	timer := time.NewTimer(every)
	defer timer.Stop()
	var since time.Time // when it was first found that not all is proven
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
			next = min(max(time.Since(since)/proofShare, firstProof), lastProof, next)
		}
		timer.Reset(next)
	}
}
