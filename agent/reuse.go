package agent

import "github.com/provisionr/provisionr/agent/prove"

// probeCache caches the results of expensive probes from one round of proofs (the checks that verify a machine) to the next.
type probeCache struct {
	// own caches the probes of this machine, and peers the probes of other machines.
	own, peers *prove.Recent
	// state is the hash of the last round's desired state, and at describes the machine when that round began.
	state string
	at    settleSnapshot
	// retrying is set if an assumption was not proven in that round.
	retrying bool
}

// begin starts a round and drops the results that it must not use. fresh drops all of them; it is set for a round that an operator
// requested.
//
// Results about peers last until the desired state changes or a run changes the machine. A service that has just started may still
// break its own machine, but not a peer's firewall, so the slow probe that waits for a blocked connection to time out can run while the
// service settles. Results about this machine are reused only while failed proofs are being retried.
func (r *probeCache) begin(state []byte, at settleSnapshot, fresh bool) {
	changed := fresh || r.peers == nil || r.state != string(state) || !r.at.since.Equal(at.since)
	if changed {
		r.peers = new(prove.Recent)
	}
	if changed || r.at != at || !r.retrying {
		r.own = new(prove.Recent)
	}
	r.state, r.at = string(state), at
}
