package dnsserver

import (
	"encoding/binary"
	"net/netip"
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
	// stride is the distance between queries in memory. An odd number of cache lines spreads their headers over all cache sets.
	stride = maxQuery + 64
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
	in, control               []byte
	// out holds the answers contiguously, so that short ones touch little memory.
	out    []byte
	used   int
	queued int
}

// newBatch allocates one reader's buffers. With wildcard, it also receives each packet's destination address.
func newBatch(wildcard bool) *batch {
	b := &batch{in: make([]byte, batchSize*stride), out: make([]byte, batchSize*zone.MaxUDP)}
	if wildcard {
		b.control = make([]byte, batchSize*controlSize)
	}
	for i := range batchSize {
		b.receivedParts[i].Base = &b.in[i*stride]
		b.receivedParts[i].SetLen(maxQuery)
		h := &b.received[i].hdr
		h.Name = (*byte)(unsafe.Pointer(&b.names[i]))
		h.Iov = &b.receivedParts[i]
		h.SetIovlen(1)
		if wildcard {
			h.Control = &b.control[i*controlSize]
		}
		b.answers[i].hdr.Iov = &b.answerPart[i]
		b.answers[i].hdr.SetIovlen(1)
	}
	b.reset(batchSize)
	return b
}

// reset prepares the first n slots for another read and discards the answers.
func (b *batch) reset(n int) {
	for i := range n {
		h := &b.received[i].hdr
		h.Namelen = unix.SizeofSockaddrInet6
		if b.control != nil {
			h.SetControllen(controlSize)
		}
	}
	b.used, b.queued = 0, 0
}

// read reads what has arrived, without waiting.
func (b *batch) read(fd int) (int, unix.Errno) {
	n, _, errno := unix.RawSyscall6(unix.SYS_RECVMMSG, uintptr(fd), uintptr(unsafe.Pointer(&b.received[0])), batchSize, unix.MSG_DONTWAIT, 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(n), 0
}

// query returns a received message, and whether it was truncated.
func (b *batch) query(i int) (msg []byte, cut bool) {
	m := &b.received[i]
	return b.in[i*stride : i*stride+int(m.n)], m.hdr.Flags&unix.MSG_TRUNC != 0
}

// source returns a message's sender, with IPv4 addresses unmapped.
func (b *batch) source(i int) netip.AddrPort {
	name := &b.names[i]
	if name.Family == unix.AF_INET {
		v4 := (*unix.RawSockaddrInet4)(unsafe.Pointer(name))
		return netip.AddrPortFrom(netip.AddrFrom4(v4.Addr), hostOrder(v4.Port))
	}
	return netip.AddrPortFrom(netip.AddrFrom16(name.Addr).Unmap(), hostOrder(name.Port))
}

func hostOrder(port uint16) uint16 {
	return binary.BigEndian.Uint16((*[2]byte)(unsafe.Pointer(&port))[:])
}

// room returns where to append the next answer.
func (b *batch) room() []byte { return b.out[b.used : b.used : b.used+zone.MaxUDP] }

// answer queues what was appended to room as the answer to message i, unless it is empty.
func (b *batch) answer(i int, msg []byte) {
	if len(msg) == 0 {
		return
	}
	b.used += len(msg)
	from, to := &b.received[i].hdr, &b.answers[b.queued].hdr
	b.answerPart[b.queued].Base = &msg[0]
	b.answerPart[b.queued].SetLen(len(msg))
	to.Name, to.Namelen = from.Name, from.Namelen
	if b.control != nil {
		to.Control, to.Controllen = from.Control, from.Controllen
		anyInterface(b.control[i*controlSize : i*controlSize+int(from.Controllen)])
	}
	b.queued++
}

// write sends the queued answers from an index on, without blocking, and returns how many were sent.
func (b *batch) write(fd, from int) (int, unix.Errno) {
	n, _, errno := unix.RawSyscall6(unix.SYS_SENDMMSG, uintptr(fd), uintptr(unsafe.Pointer(&b.answers[from])), uintptr(b.queued-from), unix.MSG_DONTWAIT, 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(n), 0
}

// detach copies a message out of the batch, to be answered asynchronously.
func (b *batch) detach(i int, from netip.AddrPort) packet {
	msg, _ := b.query(i)
	p := packet{from: from, name: b.names[i], nameLen: b.received[i].hdr.Namelen, data: append([]byte(nil), msg...)}
	if b.control != nil {
		oob := b.control[i*controlSize : i*controlSize+int(b.received[i].hdr.Controllen)]
		p.control = append([]byte(nil), oob...)
		anyInterface(p.control)
	}
	return p
}

// packet is a pending query with its return address.
type packet struct {
	from          netip.AddrPort
	name          unix.RawSockaddrInet6
	nameLen       uint32
	control, data []byte
	// max and options are the size limit and EDNS options of its answer.
	max     int
	options []byte
}

// send sends an answer to the packet, without waiting.
func (p *packet) send(fd int, msg []byte) unix.Errno {
	part := unix.Iovec{Base: unsafe.SliceData(msg)}
	part.SetLen(len(msg))
	h := unix.Msghdr{Name: (*byte)(unsafe.Pointer(&p.name)), Namelen: p.nameLen, Iov: &part}
	h.SetIovlen(1)
	if len(p.control) > 0 {
		h.Control = &p.control[0]
		h.SetControllen(len(p.control))
	}
	_, _, errno := unix.Syscall(unix.SYS_SENDMSG, uintptr(fd), uintptr(unsafe.Pointer(&h)), unix.MSG_DONTWAIT)
	return errno
}

// anyInterface clears the interface index in received control messages (ip(7) IP_PKTINFO, RFC 3542 section 6.1), so that they select only
// the answer's source address and routing selects the interface. Link-local addresses keep their interface.
func anyInterface(control []byte) {
	for len(control) >= unix.SizeofCmsghdr {
		h := (*unix.Cmsghdr)(unsafe.Pointer(&control[0]))
		n := int(h.Len)
		if n < unix.SizeofCmsghdr || n > len(control) {
			return
		}
		data := control[unix.CmsgLen(0):n]
		switch {
		case h.Level == unix.IPPROTO_IP && h.Type == unix.IP_PKTINFO && len(data) >= unix.SizeofInet4Pktinfo:
			clear(data[:4])
		case h.Level == unix.IPPROTO_IPV6 && h.Type == unix.IPV6_PKTINFO && len(data) >= unix.SizeofInet6Pktinfo:
			if !netip.AddrFrom16([16]byte(data[:16])).IsLinkLocalUnicast() {
				clear(data[16:20])
			}
		}
		control = control[min(unix.CmsgSpace(n-unix.CmsgLen(0)), len(control)):]
	}
}
