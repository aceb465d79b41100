package agent

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// costly counts the probes that it could not reuse. Its proofs have the given state.
type costly struct {
	state      agentv1.ProofState
	own, peers int
}

func (c *costly) Own(ctx context.Context, _ *desired.State) []*agentv1.Proof {
	return c.probe(ctx, &c.own)
}

func (c *costly) Peers(ctx context.Context, _ *desired.State) []*agentv1.Proof {
	return c.probe(ctx, &c.peers)
}

func (c *costly) probe(ctx context.Context, count *int) []*agentv1.Proof {
	if _, ok := prove.Recall(ctx, "probe"); !ok {
		*count++
		prove.Remember(ctx, "probe", "")
	}
	return []*agentv1.Proof{proof("a", c.state)}
}

func TestWhichProbesASecondRoundRepeats(t *testing.T) {
	for name, c := range map[string]struct {
		at           moment
		newState     string
		after        time.Duration
		held, verify bool
		own, peers   int
	}{
		"a retry":               {own: 1, peers: 1},
		"a late retry":          {after: 10 * time.Second, own: 2, peers: 2},
		"no retry":              {held: true, own: 2, peers: 1},
		"a service has settled": {at: moment{hash: "h"}, own: 2, peers: 1},
		"a service has crashed": {at: moment{shakes: 1}, own: 2, peers: 1},
		"a run made a change":   {at: moment{since: time.Unix(1, 0)}, own: 2, peers: 2},
		"a new state":           {newState: "2", own: 2, peers: 2},
		"verify":                {verify: true, own: 2, peers: 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			prover := &costly{state: agentv1.ProofState_PROOF_STATE_FAILED}
			if c.held {
				prover.state = agentv1.ProofState_PROOF_STATE_PROVEN
			}
			var at moment
			p := newProofs(prover, &atomic.Pointer[desired.State]{}, func() moment { return at })
			p.last = func() *converge.Run { return nil }
			p.done = func([]*agentv1.Proof, bool, []byte) {}
			p.state.Store(&desired.State{Hash: []byte("h")})
			p.prove(t.Context(), false)
			time.Sleep(c.after)
			at = c.at
			p.state.Store(&desired.State{Hash: []byte("h" + c.newState)})
			p.prove(t.Context(), c.verify)
			if prover.own != c.own || prover.peers != c.peers {
				t.Errorf("%s: got %d own probes and %d of peers, want %d and %d", name, prover.own, prover.peers, c.own, c.peers)
			}
		})
	}
}
