//go:build linux

package main

import (
	"encoding/binary"
	"errors"
	"net"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	// recordHeader is the size of a TLS record's header, which ends with the size of the rest (RFC 8446, section 5.2).
	recordHeader = 5
	// pingRecord is the size of a TLS record with one HTTP/2 PING: the frame (RFC 9113, section 6.7), the content type and the AEAD's
	// tag. A record with a gRPC message is always larger. A ping in the same record as a message is counted as data.
	pingRecord = recordHeader + 17 + 1 + 16
)

// traffic counts the bytes that a simulated agent has received from the servers. Keepalives are counted separately, so that the
// benchmark can report the traffic that a change causes.
type traffic struct{ data, keepalives atomic.Int64 }

// countedConn wraps a connection that carries TLS, and counts the received records as keepalives or data, by their size.
type countedConn struct {
	net.Conn
	*traffic
	// header collects the next record's header across reads. rest is the number of unread bytes in the current record's body.
	header []byte
	rest   int
	silent atomic.Bool
}

// silence simulates a power loss by dropping all traffic in both directions. It returns a duplicate of the socket's descriptor. While
// the duplicate is open, closing the connection sends nothing to the server.
func (c *countedConn) silence() (*os.File, error) {
	c.silent.Store(true)
	socket, err := c.Conn.(*net.TCPConn).File()
	if err != nil {
		return nil, err
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return socket, err
	}
	dropAll := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	closed := raw.Control(func(fd uintptr) {
		err = errors.Join(
			unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, dropAll),
			unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_KEEPALIVE, 0))
	})
	return socket, errors.Join(closed, err)
}

func (c *countedConn) Write(p []byte) (int, error) {
	if c.silent.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.count(p[:n])
	return n, err
}

// count counts each record when its header is complete.
func (c *countedConn) count(p []byte) {
	for len(p) > 0 {
		if c.rest > 0 {
			n := min(c.rest, len(p))
			c.rest, p = c.rest-n, p[n:]
			continue
		}
		if c.header, p = append(c.header, p[0]), p[1:]; len(c.header) < recordHeader {
			continue
		}
		c.rest, c.header = int(binary.BigEndian.Uint16(c.header[3:])), c.header[:0]
		if size := int64(recordHeader + c.rest); size == pingRecord {
			c.keepalives.Add(size)
		} else {
			c.data.Add(size)
		}
	}
}
