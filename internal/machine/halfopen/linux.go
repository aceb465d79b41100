//go:build linux

package halfopen

import (
	"errors"
	"syscall"
)

// holdHandshake delays the socket's acknowledgements, and makes closing it send a reset (tcp(7), socket(7)).
func holdHandshake(_, _ string, c syscall.RawConn) error {
	var failed error
	err := c.Control(func(fd uintptr) {
		failed = errors.Join(
			syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_QUICKACK, 0),
			syscall.SetsockoptLinger(int(fd), syscall.SOL_SOCKET, syscall.SO_LINGER, &syscall.Linger{Onoff: 1}))
	})
	return errors.Join(err, failed)
}
