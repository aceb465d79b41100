package agent

import "github.com/provisionr/provisionr/agent/prove"

// probeCache caches the results of expensive probes, such as a connection attempt that has to time out. The agent verifies its machine
// in rounds of checks, called proofs, and repeats the whole round quickly while any proof fails. The cache keeps those retries from
// repeating every slow probe. proofScheduler.prove passes it to the proofs in their context.
type probeCache struct {
	// own caches the probes of this machine, and peers the probes of other machines.
	own, peers *prove.Recent
	// passed remembers the costly checks of files, for as long as results about peers are kept.
	passed *prove.Passed
	// state is the hash of the last round's desired state, and at describes the machine when that round began.
	state string
	at    settleSnapshot
	// retrying is set if an assumption was not proven in that round.
	retrying bool
}

// begin starts a round and drops the cached results that may be stale. state is the hash of the desired state. fresh drops all results;
// it is set for a round that an operator requested.
//
// Results about peers are dropped when the desired state changes or the agent changes the machine (at.since). They survive the wait for
// a newly started service to become stable, because that service cannot affect a peer's firewall. It can affect its own machine, so
// results about this machine are reused only to retry a failed round, and only if at is unchanged.
func (r *probeCache) begin(state []byte, at settleSnapshot, fresh bool) {
	changed := fresh || r.peers == nil || r.state != string(state) || !r.at.since.Equal(at.since)
	if changed {
		r.peers, r.passed = new(prove.Recent), new(prove.Passed)
	}
	if changed || r.at != at || !r.retrying {
		r.own = &prove.Recent{Passed: r.passed}
	}
	r.state, r.at = string(state), at
}
