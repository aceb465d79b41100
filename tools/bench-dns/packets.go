//go:build linux

package main

import (
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file sends and receives the benchmark's UDP packets in batches. It is the only file that uses unsafe pointers, which sendmmsg(2)
// and recvmmsg(2) require.

// window is the maximum number of queries in flight on one socket.
const window = 64

// message is struct mmsghdr.
type message struct {
	header unix.Msghdr
	length uint32
}

// socket is a connected UDP socket with the buffers for one sendmmsg call and one recvmmsg call.
type socket struct {
	fd       int
	out, in  [window]message
	outParts [window]unix.Iovec
	inParts  [window]unix.Iovec
	room     [window][1500]byte
}

func openSocket(port int) (*socket, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("cannot open a socket: %w", err)
	}
	s := &socket{fd: fd}
	if err := unix.Connect(fd, &unix.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		_ = unix.Close(fd)
		return nil, fmt.Errorf("cannot connect to port %d: %w", port, err)
	}
	for i := range window {
		s.inParts[i].Base = &s.room[i][0]
		s.inParts[i].SetLen(len(s.room[i]))
		s.in[i].header.Iov, s.in[i].header.Iovlen = &s.inParts[i], 1
		s.out[i].header.Iov, s.out[i].header.Iovlen = &s.outParts[i], 1
	}
	return s, nil
}

func (s *socket) close() { _ = unix.Close(s.fd) }

// put sets the ith packet of the next batch to send.
func (s *socket) put(i int, packet []byte) {
	s.outParts[i].Base = &packet[0]
	s.outParts[i].SetLen(len(packet))
}

// send sends the first n packets and returns how many the kernel accepted.
func (s *socket) send(n int) int { return s.call(unix.SYS_SENDMMSG, &s.out, n) }

// receive reads the packets that have arrived and returns their number. Use packet to access them.
func (s *socket) receive() int { return s.call(unix.SYS_RECVMMSG, &s.in, window) }

func (s *socket) packet(i int) []byte { return s.room[i][:s.in[i].length] }

// call runs sendmmsg or recvmmsg and returns the number of messages transferred, or 0 on an error. Errors are not reported, because
// they only mean that the server is not listening or not keeping up, which shows in the results.
func (s *socket) call(number uintptr, messages *[window]message, n int) int {
	done, _, errno := unix.RawSyscall6(number, uintptr(s.fd), uintptr(unsafe.Pointer(messages)), uintptr(n), unix.MSG_DONTWAIT, 0, 0)
	if errno != 0 {
		return 0
	}
	return int(done)
}
