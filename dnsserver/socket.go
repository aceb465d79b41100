package dnsserver

import (
	"context"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// socket is a non-blocking UDP socket.
//
// It is not registered with the runtime's poller, which would make the kernel check for blocked writers after every send: 6% of an answer's
// cost. The poller watches a private epoll instance instead, which contains the socket only while batches are not full.
type socket struct {
	fd, epoll int
	watched   bool
	// poller waits for the epoll instance.
	poller *os.File
	raw    syscall.RawConn
}

// newSocket takes over a connection's socket, and closes the connection.
func newSocket(conn *net.UDPConn) (*socket, error) {
	defer conn.Close() // The socket stays open.
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	s := new(socket)
	var failed error
	if err := raw.Control(func(fd uintptr) { s.fd, failed = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0) }); err != nil {
		return nil, err
	}
	if failed != nil {
		return nil, failed
	}
	if s.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err == nil {
		err = unix.SetNonblock(s.epoll, true)
		s.poller = os.NewFile(uintptr(s.epoll), "epoll")
	}
	if err == nil {
		s.raw, err = s.poller.SyscallConn()
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// watch adds the socket to the poller or removes it. Packets that arrived before it was added are reported too.
func (s *socket) watch(on bool) error {
	if s.watched == on {
		return nil
	}
	op := unix.EPOLL_CTL_DEL
	if on {
		op = unix.EPOLL_CTL_ADD
	}
	err := unix.EpollCtl(s.epoll, op, s.fd, &unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLET, Fd: int32(s.fd)})
	if err == nil {
		s.watched = on
	}
	return err
}

// read calls f, and again whenever packets arrive, until it returns true. f must ignore its argument. After stop, read fails.
func (s *socket) read(f func(uintptr) bool) error { return s.raw.Read(f) }

// writable waits up to 100 ms for room in the send buffer. It returns false if ctx has ended.
func (s *socket) writable(ctx context.Context) bool {
	// An error only shortens the wait.
	_, _ = unix.Poll([]unix.PollFd{{Fd: int32(s.fd), Events: unix.POLLOUT}}, 100)
	return ctx.Err() == nil
}

// stop interrupts read, and may be called concurrently. It closes nothing, because the descriptor could be reused for another file while a
// busy reader still uses it.
func (s *socket) stop() { _ = s.poller.SetReadDeadline(time.Unix(1, 0)) }

// close must not be called while the socket is in use.
func (s *socket) close() {
	_ = s.poller.Close()
	_ = unix.Close(s.fd)
}
