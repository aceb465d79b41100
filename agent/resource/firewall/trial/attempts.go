package trial

import (
	"context"
	"maps"
	"net/netip"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// maxWitnesses and maxPorts are the limits of one call to the servers.
const (
	maxWitnesses = 16
	maxPorts     = 64
)

// outcome is what came of an attempt. A greater outcome says more about the port.
type outcome int

const (
	// unasked means that the witness made no attempt.
	unasked outcome = iota
	// lost means that the attempt failed, but not demonstrably on this machine.
	lost
	// dropped and rejected mean that the witness's packet arrived, and that this machine did not accept it.
	dropped
	rejected
	reached
)

func (o outcome) isCut() bool { return o == dropped || o == rejected }

// attempt is one witness's connection to one port.
type attempt struct {
	by   *witness
	port uint32
}

// outcomes has the result of each attempt.
type outcomes map[attempt]outcome

// best returns the greatest outcome that a group of witnesses had with a port, and the names of those that had it.
func (o outcomes) best(group []*witness, port uint32) (best outcome, names []string) {
	for _, w := range group {
		switch got := o[attempt{w, port}]; {
		case got > best:
			best, names = got, []string{w.name}
		case got == best:
			names = append(names, w.name)
		}
	}
	return best, names
}

// handshakes has the remote address and the local port of the connections whose first packets were seen at the machine's interfaces.
type handshakes struct {
	arrived, accepted map[netip.AddrPort]bool
}

// tryPorts tries each port from the groups of witnesses listed for it. If all is well, that takes one call and one attempt from each
// pool. The servers try only if there is no machine to do so, or if an attempt has failed.
func (p *Prover) tryPorts(ctx context.Context, call Call, own netip.Addr, groups map[uint32][][]*witness) (outcomes, error) {
	ports := slices.Sorted(maps.Keys(groups))
	var first, second []attempt
	for _, port := range ports {
		for i, group := range groups[port] {
			if i == 0 || !group[0].isServer() {
				first = append(first, attempt{group[0], port})
			}
		}
	}
	got := outcomes{}
	if _, err := ask(ctx, call, first, got); err != nil {
		return nil, err
	}
	for _, port := range ports {
		if !slices.ContainsFunc(first, func(a attempt) bool { return a.port == port && got[a] != reached }) {
			continue
		}
		for _, group := range groups[port] {
			for _, w := range group {
				if got[attempt{group[0], port}] != reached {
					second = append(second, attempt{w, port})
				}
			}
		}
	}
	return got, p.askWatching(ctx, call, own, second, got)
}

// askWatching is like ask, but watches the packets to find out where a failed attempt ends.
func (p *Prover) askWatching(ctx context.Context, call Call, own netip.Addr, attempts []attempt, got outcomes) error {
	if len(attempts) == 0 {
		return nil
	}
	var connections []netip.AddrPort
	for _, a := range attempts {
		connections = append(connections, a.connections()...)
	}
	finish := p.watch(own.Is6(), connections)
	refused, err := ask(ctx, call, attempts, got)
	seen := finish()
	for _, a := range attempts {
		endsHere := func(c netip.AddrPort) bool { return seen.arrived[c] && !seen.accepted[c] }
		switch {
		case got[a] != lost || !slices.ContainsFunc(a.connections(), endsHere):
		case refused[a]:
			got[a] = rejected
		default:
			got[a] = dropped
		}
	}
	return err
}

// connections returns the keys that the attempt may have in [handshakes].
func (a attempt) connections() (list []netip.AddrPort) {
	for _, address := range a.by.addresses {
		list = append(list, netip.AddrPortFrom(address, uint16(a.port)))
	}
	return list
}

// ask has the attempts made, and records each in got as unasked, lost or reached. It returns those that were actively refused.
func ask(ctx context.Context, call Call, attempts []attempt, got outcomes) (refused map[attempt]bool, err error) {
	var asked []*witness
	request := &agentv1.TryPortsRequest{}
	for _, a := range attempts {
		got[a] = unasked
		if !slices.Contains(asked, a.by) && len(asked) < maxWitnesses {
			asked, request.Trials = append(asked, a.by), append(request.Trials, &agentv1.Trial{Witness: a.by.id})
		}
		if at := slices.Index(asked, a.by); at >= 0 {
			request.Trials[at].Ports = append(request.Trials[at].Ports, a.port)
		}
	}
	// The call is made even without attempts, because its error tells whether the servers know this proof.
	response, err := call(ctx, request)
	if err != nil {
		return nil, err
	}
	if len(response.GetResults()) != len(asked) {
		return nil, errs.New(errs.Internal, "a server answered %d of %d trials", len(response.GetResults()), len(asked))
	}
	refused = map[attempt]bool{}
	for i, result := range response.GetResults() {
		for _, r := range result.GetReached() {
			a := attempt{asked[i], r.GetPort()}
			if got[a], refused[a] = lost, r.GetRefused(); r.GetError() == "" {
				got[a] = reached
			}
		}
	}
	return refused, nil
}
