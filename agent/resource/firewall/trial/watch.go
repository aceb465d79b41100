//go:build linux

package trial

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

const (
	// The offsets in a TCP header, and its flags (RFC 9293 section 3.1).
	sourcePortAt, destinationPortAt, flagsAt = 0, 2, 13
	flagSYN, flagACK                         = 0x02, 0x10
	// captured is how much is read of a packet: the longest IP header, and the start of TCP's.
	captured = 80
	// maxPackets bounds the packets that are read, and maxAddresses the addresses in the filter, whose jumps reach 255 instructions.
	maxPackets   = 4096
	maxAddresses = 128
)

// header has the offsets in an IP header (RFC 791 section 3.1, RFC 8200 section 3).
type header struct {
	etherType, protocolAt, sourceAt, destinationAt, addressSize uint32
}

var (
	ipv4Header = header{unix.ETH_P_IP, 9, 12, 16, 4}
	ipv6Header = header{unix.ETH_P_IPV6, 6, 8, 24, 16}
)

const ipv6HeaderSize = 40

// watch records the handshakes of connections, each given as a remote address and a local port, until finish is called. A packet socket
// gets a packet before any filter of the machine when it arrives, and after all of them when it leaves (packet(7)). Without the
// permission to open one, nothing is seen.
func watch(ipv6 bool, connections []netip.AddrPort) (finish func() handshakes) {
	h := ipv4Header
	if ipv6 {
		h = ipv6Header
	}
	fd, err := openPacketSocket(h.filter(connections))
	return func() handshakes {
		seen := handshakes{map[netip.AddrPort]bool{}, map[netip.AddrPort]bool{}}
		if err != nil {
			return seen
		}
		defer unix.Close(fd)
		packet := make([]byte, captured)
		for range maxPackets {
			n, err := unix.Read(fd, packet)
			if err != nil {
				break
			}
			h.record(packet[:n], seen)
		}
		return seen
	}
}

func openPacketSocket(program []bpf.Instruction) (fd int, err error) {
	assembled, err := bpf.Assemble(program)
	if err != nil {
		return 0, err
	}
	filter := make([]unix.SockFilter, len(assembled))
	for i, in := range assembled {
		filter[i] = unix.SockFilter{Code: in.Op, Jt: in.Jt, Jf: in.Jf, K: in.K}
	}
	// The socket gets no packets until it is bound to a protocol, so none passes unfiltered.
	if fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0); err != nil {
		return 0, err
	}
	if err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}); err == nil {
		allProtocols := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
		err = unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: allProtocols})
	}
	if err != nil {
		_ = unix.Close(fd)
	}
	return fd, err
}

// filter returns the program that keeps the first two packets of the connections' handshakes. It compares the last four bytes of addresses.
func (h header) filter(connections []netip.AddrPort) []bpf.Instruction {
	var addresses, ports []uint32
	for _, c := range connections {
		bytes := c.Addr().As16()
		addresses, ports = append(addresses, binary.BigEndian.Uint32(bytes[12:])), append(ports, uint32(c.Port()))
	}
	addresses, ports = slices.Compact(slices.Sorted(slices.Values(addresses))), slices.Compact(slices.Sorted(slices.Values(ports)))
	keep := func(addressAt, portAt uint32) []bpf.Instruction {
		return slices.Concat(
			require(bpf.LoadAbsolute{Off: addressAt + h.addressSize - 4, Size: 4}, addresses[:min(len(addresses), maxAddresses)]...),
			require(bpf.LoadIndirect{Off: portAt, Size: 2}, ports...),
			[]bpf.Instruction{bpf.RetConstant{Val: captured}})
	}
	var findTCP bpf.Instruction = bpf.LoadMemShift{Off: 0}
	if h == ipv6Header {
		findTCP = bpf.LoadConstant{Dst: bpf.RegX, Val: ipv6HeaderSize}
	}
	arrival := keep(h.sourceAt, destinationPortAt)
	return slices.Concat(
		require(bpf.LoadExtension{Num: bpf.ExtProto}, h.etherType),
		require(bpf.LoadAbsolute{Off: h.protocolAt, Size: 1}, unix.IPPROTO_TCP),
		[]bpf.Instruction{findTCP, bpf.LoadIndirect{Off: flagsAt, Size: 1}},
		require(bpf.ALUOpConstant{Op: bpf.ALUOpAnd, Val: flagSYN | flagACK}, flagSYN, flagSYN|flagACK),
		[]bpf.Instruction{bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: flagACK, SkipTrue: uint8(len(arrival))}},
		arrival, keep(h.destinationAt, sourcePortAt))
}

// require returns instructions that drop the packet unless load yields one of the values.
func require(load bpf.Instruction, values ...uint32) []bpf.Instruction {
	program := []bpf.Instruction{load}
	for i, v := range values {
		program = append(program, bpf.JumpIf{Cond: bpf.JumpEqual, Val: v, SkipTrue: uint8(len(values) - i)})
	}
	return append(program, bpf.RetConstant{Val: 0})
}

// record adds a packet that has passed the filter, which has read as far as its flags.
func (h header) record(packet []byte, seen handshakes) {
	tcp := packet[packet[0]&0xf*4:]
	if h == ipv6Header {
		tcp = packet[ipv6HeaderSize:]
	}
	addressAt, portAt, set := h.sourceAt, destinationPortAt, seen.arrived
	if tcp[flagsAt]&flagACK != 0 {
		addressAt, portAt, set = h.destinationAt, sourcePortAt, seen.accepted
	}
	remote, _ := netip.AddrFromSlice(packet[addressAt:][:h.addressSize])
	set[netip.AddrPortFrom(remote, binary.BigEndian.Uint16(tcp[portAt:]))] = true
}
