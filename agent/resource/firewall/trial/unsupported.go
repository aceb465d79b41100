//go:build !linux

package trial

import (
	"errors"
	"net/netip"
)

// Only Linux has sock_diag and packet sockets.

func listenersAt(netip.Addr) ([]listener, error) { return nil, errors.ErrUnsupported }

func watch(bool, []netip.AddrPort) func() handshakes {
	return func() handshakes { return handshakes{} }
}
