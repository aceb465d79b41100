package dnsserver

import (
	"encoding/binary"
	"net/netip"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

const (
	// batchSize bounds the messages of one system call. Doubling it is slower: it saves few calls, and doubles the memory touched between
	// receiving a query and sending its answer.
	batchSize = 32
	// maxQuery bounds a UDP query, in octets. It exceeds the advertised zone.MaxUDP.
	maxQuery = 1536
	// controlSize is the buffer size for the control messages that give a packet's destination address. A dual-stack socket receives
	// two.
	controlSize = 128
)

// mmsghdr is struct mmsghdr (recvmmsg(2)).
type mmsghdr struct {
	hdr unix.Msghdr
	n   uint32
}

// batch contains the buffers for one recvmmsg call and one sendmmsg call. Only this file passes pointers to them to the kernel. That is
// safe because the buffers do not move after newBatch, and every length that the kernel sets is at most the length passed in.
type batch struct {
	received, answers            [batchSize]mmsghdr
	receivedIovecs, answerIovecs [batchSize]unix.Iovec
	names                        [batchSize]unix.RawSockaddrInet6
	controls                     [batchSize][controlSize]byte
	// The padding makes an odd number of cache lines, which spreads the queries over all cache sets.
	in [batchSize][maxQuery + 64]byte
	// out stores the answers contiguously, so that short ones touch little memory.
	out    [batchSize * zone.MaxUDP]byte
	count  int    // messages received
	queued int    // answers queued for sending
	used   int    // bytes of out that the queued answers occupy
	done   int    // queued answers that were sent or have failed
	unsent uint64 // answers that failed
}

func newBatch() *batch {
	b := &batch{count: batchSize}
	for i := range batchSize {
		b.receivedIovecs[i] = unix.Iovec{Base: &b.in[i][0], Len: maxQuery}
		b.received[i].hdr = unix.Msghdr{Name: (*byte)(unsafe.Pointer(&b.names[i])), Iov: &b.receivedIovecs[i], Iovlen: 1, Control: &b.controls[i][0]}
	}
	return b
}

// mmsgSyscall runs recvmmsg or sendmmsg and returns the number of messages transferred. It can bypass the Go scheduler with a raw system call,
// because MSG_DONTWAIT never blocks.
func mmsgSyscall(trap, fd uintptr, messages []mmsghdr) (int, unix.Errno) {
	n, _, errno := unix.RawSyscall6(trap, fd, uintptr(unsafe.Pointer(&messages[0])), uintptr(len(messages)), unix.MSG_DONTWAIT, 0, 0)
	return max(int(n), 0), errno
}

// read refills the batch with the queries that have arrived. After an error the batch is empty. It is a callback for
// syscall.RawConn.Read, so it returns false to wait until the socket is readable.
func (b *batch) read(fd uintptr) bool {
	for i := range b.count {
		b.received[i].hdr.Namelen, b.received[i].hdr.Controllen = unix.SizeofSockaddrInet6, controlSize
	}
	n, errno := mmsgSyscall(sysRecvmmsg, fd, b.received[:])
	b.count = n
	b.queued, b.used, b.done, b.unsent = 0, 0, 0, 0
	return errno != unix.EAGAIN
}

// query returns a received message, its control messages, and whether it was truncated.
func (b *batch) query(i int) (msg, control []byte, truncated bool) {
	m := &b.received[i]
	return b.in[i][:m.n], b.controls[i][:m.hdr.Controllen], m.hdr.Flags&unix.MSG_TRUNC != 0
}

// peer returns a message's sender.
func (b *batch) peer(i int) netip.AddrPort {
	name := &b.names[i]
	addr := netip.AddrFrom16(name.Addr)
	if name.Family == unix.AF_INET {
		addr = netip.AddrFrom4((*unix.RawSockaddrInet4)(unsafe.Pointer(name)).Addr)
	} else if name.Scope_id != 0 {
		addr = addr.WithZone(strconv.Itoa(int(name.Scope_id)))
	}
	return netip.AddrPortFrom(addr, binary.BigEndian.Uint16((*[2]byte)(unsafe.Pointer(&name.Port))[:]))
}

// answerBuffer returns an empty slice of b.out to which the next answer can be appended.
func (b *batch) answerBuffer() []byte { return b.out[b.used : b.used : b.used+zone.MaxUDP] }

// queueAnswer queues msg, which was built in answerBuffer, as the answer to message i. It reuses that message's address and control
// messages.
func (b *batch) queueAnswer(i int, msg []byte) {
	part, to := &b.answerIovecs[b.queued], &b.answers[b.queued].hdr
	part.Base = &msg[0]
	part.SetLen(len(msg))
	*to = b.received[i].hdr
	to.Iov, to.Flags = part, 0
	b.queued, b.used = b.queued+1, b.used+len(msg)
}

// write sends the queued answers. It is a callback for syscall.RawConn.Write, so it returns false to wait until the socket is writable.
func (b *batch) write(fd uintptr) bool {
	for b.done < b.queued {
		switch n, errno := mmsgSyscall(sysSendmmsg, fd, b.answers[b.done:b.queued]); errno {
		case 0, unix.EINTR:
			b.done += n
		case unix.EAGAIN:
			return false
		default: // The destination is invalid, such as port 0, or blocked by the firewall.
			b.done, b.unsent = b.done+1, b.unsent+1
		}
	}
	return true
}
