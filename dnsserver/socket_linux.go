package dnsserver

import (
	"errors"

	"golang.org/x/sys/unix"
)

// The numbers of the system calls that receive and send a batch.
const sysRecvmmsg, sysSendmmsg = unix.SYS_RECVMMSG, unix.SYS_SENDMMSG

// socketBuffer is the requested size of each UDP socket's buffers, in octets. It absorbs a scheduling delay of a few milliseconds. Without
// CAP_NET_ADMIN the kernel caps it at net.core.rmem_max.
const socketBuffer = 2 << 20

// configureUDPSocket sets the options of a UDP socket before it is bound. shared lets several sockets use the same port. For a wildcard socket it
// requests each packet's destination address, which the answer must use as its source.
func configureUDPSocket(fd int, shared, wildcard bool) error {
	if shared {
		if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1); err != nil {
			return err
		}
	}
	for _, o := range []struct{ force, plain int }{{unix.SO_RCVBUFFORCE, unix.SO_RCVBUF}, {unix.SO_SNDBUFFORCE, unix.SO_SNDBUF}} {
		if unix.SetsockoptInt(fd, unix.SOL_SOCKET, o.force, socketBuffer) != nil {
			// The error is ignored, because smaller buffers only lose more packets in bursts.
			_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, o.plain, socketBuffer)
		}
	}
	// Never fragment answers, even after forged ICMP messages: fragments can be spoofed (RFC 9715). Errors are ignored because a
	// socket supports only the options of its address families.
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_PROBE)
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_PROBE)
	if !wildcard {
		return nil
	}
	v4 := unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_PKTINFO, 1)
	v6 := unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_RECVPKTINFO, 1)
	if v4 != nil && v6 != nil {
		return errors.Join(v4, v6)
	}
	return nil
}
