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

// countingProver counts the probes that it had to run because no result was cached. Its proofs have the given state.
type countingProver struct {
	state      agentv1.ProofState
	own, peers int
}

func (c *countingProver) Own(ctx context.Context, _ *desired.State) []*agentv1.Proof {
	return c.probe(ctx, &c.own)
}

func (c *countingProver) Peers(ctx context.Context, _ *desired.State) []*agentv1.Proof {
	return c.probe(ctx, &c.peers)
}

func (c *countingProver) probe(ctx context.Context, count *int) []*agentv1.Proof {
	if _, ok := prove.Recall(ctx, "probe"); !ok {
		*count++
		prove.Remember(ctx, "probe", "")
	}
	return []*agentv1.Proof{proof("a", c.state)}
}

// Each case verifies the machine twice (two rounds of proofs), and describes what differs in the second round. The proofs fail unless
// proven is set, so the second round is normally a retry. A count of 1 means that the cached result was reused, and 2 that the probe
// ran again.
//
// Probes of the machine itself are reused only in a prompt retry with nothing changed. Probes of peers are also reused after a success,
// and after a local service has settled or crashed, because that cannot affect a peer. An operator's verify request repeats everything.
func TestWhichProbesASecondRoundRepeats(t *testing.T) {
	for name, c := range map[string]struct {
		at                 settleSnapshot
		newState           string
		after              time.Duration
		proven, verify     bool
		wantOwn, wantPeers int
	}{
		"a retry":               {wantOwn: 1, wantPeers: 1},
		"a late retry":          {after: 10 * time.Second, wantOwn: 2, wantPeers: 2},
		"no retry":              {proven: true, wantOwn: 2, wantPeers: 1},
		"a service has settled": {at: settleSnapshot{hash: "h"}, wantOwn: 2, wantPeers: 1},
		"a service has crashed": {at: settleSnapshot{disruptions: 1}, wantOwn: 2, wantPeers: 1},
		"a run made a change":   {at: settleSnapshot{since: time.Unix(1, 0)}, wantOwn: 2, wantPeers: 2},
		"a new state":           {newState: "2", wantOwn: 2, wantPeers: 2},
		"verify":                {verify: true, wantOwn: 2, wantPeers: 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			prover := &countingProver{state: agentv1.ProofState_PROOF_STATE_FAILED}
			if c.proven {
				prover.state = agentv1.ProofState_PROOF_STATE_PROVEN
			}
			var at settleSnapshot
			p := newProofScheduler(prover, &atomic.Pointer[desired.State]{}, func() settleSnapshot { return at })
			p.last = func() *converge.Run { return nil }
			p.done = func([]*agentv1.Proof, bool, []byte) {}
			p.state.Store(&desired.State{Hash: []byte("h")})
			p.prove(t.Context(), false)
			time.Sleep(c.after)
			at = c.at
			p.state.Store(&desired.State{Hash: []byte("h" + c.newState)})
			p.prove(t.Context(), c.verify)
			if prover.own != c.wantOwn || prover.peers != c.wantPeers {
				t.Errorf("%s: got %d own probes and %d of peers, want %d and %d", name, prover.own, prover.peers, c.wantOwn, c.wantPeers)
			}
		})
	}
}
