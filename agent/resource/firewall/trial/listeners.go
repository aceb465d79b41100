//go:build linux

package trial

import (
	"encoding/binary"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/internal/machine/rtnl"
)

// The layout of struct inet_diag_req_v2 and struct inet_diag_msg (sock_diag(7)), and constants of linux/inet_diag.h.
const (
	requestSize, statesAt = 56, 4
	messageSize           = 72
	portAt, addressAt     = 4, 8
	deviceAt              = 40
	waitingAt, backlogAt  = 56, 60
	inodeAt               = 68

	stateListen = 10
	attrV6Only  = 11
)

// listenersAt returns the TCP sockets that accept connections to an address. Unlike /proc, sock_diag tells whether a socket on [::] takes
// IPv4 too, whether it is tied to a device, and how many connections may wait.
func listenersAt(own netip.Addr) (all []listener, err error) {
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		messages, err := rtnl.Dump(func() ([][]byte, error) {
			query := make([]byte, requestSize)
			query[0], query[1] = family, unix.IPPROTO_TCP
			binary.NativeEndian.PutUint32(query[statesAt:], 1<<stateListen)
			request := nl.NewNetlinkRequest(nl.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP)
			request.AddRawData(query)
			return request.Execute(unix.NETLINK_INET_DIAG, nl.SOCK_DIAG_BY_FAMILY)
		})
		if err != nil {
			return nil, fmt.Errorf("cannot list the listening sockets: %w", err)
		}
		for _, m := range messages {
			number := func(at int) uint32 { return binary.NativeEndian.Uint32(m[at:]) }
			if len(m) >= messageSize && number(deviceAt) == 0 && accepts(m, own) {
				port := uint32(binary.BigEndian.Uint16(m[portAt:]))
				all = append(all, listener{port: port, inode: number(inodeAt), full: number(waitingAt) > number(backlogAt)})
			}
		}
	}
	return all, nil
}

// accepts reports whether the socket that a message describes is bound to an address, or to a wildcard that covers it.
func accepts(message []byte, own netip.Addr) bool {
	bound := netip.AddrFrom4([4]byte(message[addressAt:]))
	if message[0] == unix.AF_INET6 {
		bound = netip.AddrFrom16([16]byte(message[addressAt:])).Unmap()
	}
	if !bound.IsUnspecified() {
		return bound == own
	}
	if bound.Is4() || own.Is6() {
		return bound.Is4() == own.Is4()
	}
	attributes, _ := nl.ParseRouteAttr(message[messageSize:])
	for _, a := range attributes {
		if a.Attr.Type == attrV6Only {
			return string(a.Value) == "\x00"
		}
	}
	return false
}
