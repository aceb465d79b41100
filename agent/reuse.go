package agent

import "github.com/provisionr/provisionr/agent/prove"

// reuse holds the results of costly probes that the next round of proofs may use again.
type reuse struct {
	// own has those of the machine itself, and peers those of other machines.
	own, peers *prove.Recent
	// state is the hash of the last round's desired state, and at is when that round began.
	state string
	at    moment
	// retrying is set if a proof did not hold in that round.
	retrying bool
}

// begin drops the results that a new round must not use. A round that a person asked for is fresh, and uses none.
//
// A service that has just started may still break its own machine, but not another's firewall. The wait for a peer's silence
// can therefore overlap the time that the service must run. The machine's own results last only while it retries other proofs.
func (r *reuse) begin(state []byte, at moment, fresh bool) {
	changed := fresh || r.peers == nil || r.state != string(state) || !r.at.since.Equal(at.since)
	if changed {
		r.peers = new(prove.Recent)
	}
	if changed || r.at != at || !r.retrying {
		r.own = new(prove.Recent)
	}
	r.state, r.at = string(state), at
}
