package firewall

import (
	"cmp"
	"slices"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/sockets"
)

// listener is a listening port that is not bound to a loopback address.
type listener struct {
	port     uint32
	protocol string
	socket   sockets.Socket
}

// listeners returns the machine's listeners, sorted by port and without duplicates.
func listeners(h *host.Host) (all []listener, err error) {
	found, err := sockets.Listening(h)
	for _, s := range found {
		if !s.Addr().IsLoopback() {
			all = append(all, listener{uint32(s.Port()), s.Protocol, s})
		}
	}
	slices.SortStableFunc(all, func(a, b listener) int { return cmp.Compare(a.port, b.port) })
	return slices.CompactFunc(all, func(a, b listener) bool { return a.port == b.port && a.protocol == b.protocol }), err
}

// programsOf returns the name of the program that owns each listener's socket.
func programsOf(h *host.Host, all []listener) map[sockets.Socket]string {
	var wanted []sockets.Socket
	for _, l := range all {
		wanted = append(wanted, l.socket)
	}
	names := map[sockets.Socket]string{}
	for s, owner := range sockets.Owners(h, wanted) {
		names[s] = owner.Program
	}
	return names
}
