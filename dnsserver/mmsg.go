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
	// controlSize holds the control messages with the packet's destination: a socket of both families gets two.
	controlSize = 128
)

// mmsghdr is struct mmsghdr (recvmmsg(2)).
type mmsghdr struct {
	hdr unix.Msghdr
	n   uint32
}

// batch holds the buffers for one recvmmsg and one sendmmsg. Only this file deals with the kernel's access to them: nothing moves
// after newBatch, and every length that the kernel sets is bounded by the length passed in.
type batch struct {
	received, answers         [batchSize]mmsghdr
	receivedParts, answerPart [batchSize]unix.Iovec
	names                     [batchSize]unix.RawSockaddrInet6
	controls                  [batchSize][controlSize]byte
	// The padding makes an odd number of cache lines, which spreads the queries over all cache sets.
	in [batchSize][maxQuery + 64]byte
	// out holds the answers contiguously, so that short ones touch little memory.
	out [batchSize * zone.MaxUDP]byte
	// count messages were read. Their queued answers use so much of out; unsent of the first done ones failed.
	count, queued, used, done int
	unsent                    uint64
}

func newBatch() *batch {
	b := &batch{count: batchSize}
	for i := range batchSize {
		b.receivedParts[i] = unix.Iovec{Base: &b.in[i][0], Len: maxQuery}
		b.received[i].hdr = unix.Msghdr{Name: (*byte)(unsafe.Pointer(&b.names[i])), Iov: &b.receivedParts[i], Iovlen: 1, Control: &b.controls[i][0]}
	}
	return b
}

// call makes a system call that does not block, and so need not tell the scheduler.
func call(trap, fd uintptr, messages []mmsghdr) (int, unix.Errno) {
	n, _, errno := unix.RawSyscall6(trap, fd, uintptr(unsafe.Pointer(&messages[0])), uintptr(len(messages)), unix.MSG_DONTWAIT, 0, 0)
	return max(int(n), 0), errno
}

// read replaces the batch with what has arrived, or with nothing after an error. It returns false to wait for the socket.
func (b *batch) read(fd uintptr) bool {
	for i := range b.count {
		b.received[i].hdr.Namelen, b.received[i].hdr.Controllen = unix.SizeofSockaddrInet6, controlSize
	}
	n, errno := call(sysRecvmmsg, fd, b.received[:])
	b.count, b.queued, b.used, b.done, b.unsent = n, 0, 0, 0, 0
	return errno != unix.EAGAIN
}

// query returns a received message, its control messages, and whether it was truncated.
func (b *batch) query(i int) (msg, control []byte, cut bool) {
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

// room returns where to append the next answer.
func (b *batch) room() []byte { return b.out[b.used : b.used : b.used+zone.MaxUDP] }

// answer queues what was appended to room as the answer to message i, with that message's address and control messages.
func (b *batch) answer(i int, msg []byte) {
	part, to := &b.answerPart[b.queued], &b.answers[b.queued].hdr
	part.Base = &msg[0]
	part.SetLen(len(msg))
	*to = b.received[i].hdr
	to.Iov, to.Flags = part, 0
	b.queued, b.used = b.queued+1, b.used+len(msg)
}

// write sends the queued answers. It returns false to wait for the socket.
func (b *batch) write(fd uintptr) bool {
	for b.done < b.queued {
		switch n, errno := call(sysSendmmsg, fd, b.answers[b.done:b.queued]); errno {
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
