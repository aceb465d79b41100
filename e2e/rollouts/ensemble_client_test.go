//go:build machine

package rollouts

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

// Operations and errors of ZooKeeper's protocol: org.apache.zookeeper.ZooDefs.OpCode and KeeperException.Code.
const (
	zkCreate      = 1
	zkExists      = 3
	zkSync        = 9
	zkGetChildren = 12

	zkNoNode     = -101
	zkNodeExists = -110
)

const (
	zkPort = "2181"
	// zkTimeout is the timeout of each request. The outcome of a write that exceeds it is unknown.
	zkTimeout = 5 * time.Second
	// zkMaxReply is the maximum size of a response, in bytes.
	zkMaxReply = 64 << 20
)

// zkError is an error code that a ZooKeeper server returned.
type zkError int32

func (e zkError) Error() string { return fmt.Sprintf("ZooKeeper answers with error %d", int32(e)) }

// zkSession is a minimal ZooKeeper client, connected to one server. It is not safe for concurrent use.
type zkSession struct {
	conn net.Conn
	xid  int32
}

// record is a message in jute, ZooKeeper's encoding.
type record []byte

func (r record) int(v int32) record { return binary.BigEndian.AppendUint32(r, uint32(v)) }
func (r record) long(v int64) record {
	return binary.BigEndian.AppendUint64(r, uint64(v))
}
func (r record) text(s string) record { return append(r.int(int32(len(s))), s...) }

// connectZK opens a session.
func connectZK(ctx context.Context, dial func(ctx context.Context, network, address string) (net.Conn, error), host string) (*zkSession, error) {
	ctx, cancel := context.WithTimeout(ctx, zkTimeout)
	defer cancel()
	conn, err := dial(ctx, "tcp", net.JoinHostPort(host, zkPort))
	if err != nil {
		return nil, err
	}
	s := &zkSession{conn: conn}
	// Version, last transaction seen, timeout in milliseconds, session, password, read-only.
	hello := record(nil).int(0).long(0).int(10000).long(0).text(string(make([]byte, 16)))
	answer, err := s.exchange(append(hello, 0))
	if err == nil && (len(answer) < 8 || binary.BigEndian.Uint32(answer[4:]) == 0) {
		err = errors.New("the server gives no session")
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return s, nil
}

// exchange sends a message and reads the next one.
func (s *zkSession) exchange(message record) (record, error) {
	if err := s.conn.SetDeadline(time.Now().Add(zkTimeout)); err != nil {
		return nil, err
	}
	if _, err := s.conn.Write(record(nil).text(string(message))); err != nil {
		return nil, err
	}
	var size [4]byte
	if _, err := io.ReadFull(s.conn, size[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > zkMaxReply {
		return nil, fmt.Errorf("a response of %d bytes is too large", n)
	}
	answer := make(record, n)
	_, err := io.ReadFull(s.conn, answer)
	return answer, err
}

// call sends a request and returns the body of the response. If the server returns an error code, the error is a zkError and the
// session remains usable.
func (s *zkSession) call(operation int32, body record) (record, error) {
	s.xid++
	answer, err := s.exchange(append(record(nil).int(s.xid).int(operation), body...))
	if err != nil {
		return nil, err
	}
	// The response's header has the request's xid (4 bytes), the transaction ID (8) and the error code (4).
	if len(answer) < 16 || int32(binary.BigEndian.Uint32(answer)) != s.xid {
		return nil, errors.New("the response does not match the request")
	}
	if code := int32(binary.BigEndian.Uint32(answer[12:])); code != 0 {
		return nil, zkError(code)
	}
	return answer[16:], nil
}

// create creates a persistent znode that everyone may access.
func (s *zkSession) create(path string) error {
	// The fields are the path, empty data, one ACL entry with all permissions (31) for world:anyone, and no flags.
	_, err := s.call(zkCreate, record(nil).text(path).text("").int(1).int(31).text("world").text("anyone").int(0))
	return err
}

// exists reports whether a znode exists. It syncs first, so that the result is not stale.
func (s *zkSession) exists(path string) (bool, error) {
	if _, err := s.call(zkSync, record(nil).text(path)); err != nil {
		return false, err
	}
	_, err := s.call(zkExists, append(record(nil).text(path), 0))
	if errors.Is(err, zkError(zkNoNode)) {
		return false, nil
	}
	return err == nil, err
}

// children returns the names of a znode's children. It syncs first, so that the result is not stale.
func (s *zkSession) children(path string) ([]string, error) {
	if _, err := s.call(zkSync, record(nil).text(path)); err != nil {
		return nil, err
	}
	answer, err := s.call(zkGetChildren, append(record(nil).text(path), 0))
	if err != nil || len(answer) < 4 {
		return nil, errors.Join(err, errIfTruncated(len(answer) < 4))
	}
	names := make([]string, 0, min(binary.BigEndian.Uint32(answer), zkMaxReply/4))
	for answer = answer[4:]; len(names) < cap(names); {
		if len(answer) < 4 || int(binary.BigEndian.Uint32(answer)) > len(answer)-4 {
			return nil, errIfTruncated(true)
		}
		n := binary.BigEndian.Uint32(answer)
		names, answer = append(names, string(answer[4:4+n])), answer[4+n:]
	}
	return names, nil
}

func errIfTruncated(short bool) error {
	if !short {
		return nil
	}
	return errors.New("the response is truncated")
}

// modeOf returns these modes in addition to ZooKeeper's own: leader, follower and standalone.
const (
	modeDown       = "away" // nothing listens
	modeNotServing = "idle" // the port is open, but the server reports no mode
)

// modeOf returns a server's mode, as reported by the command srvr.
func modeOf(ctx context.Context, dial func(ctx context.Context, network, address string) (net.Conn, error), host string) string {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	conn, err := dial(ctx, "tcp", net.JoinHostPort(host, zkPort))
	if err != nil {
		return modeDown
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	_ = conn.SetDeadline(deadline)
	if _, err := conn.Write([]byte("srvr")); err != nil {
		return modeNotServing
	}
	answer, _ := io.ReadAll(io.LimitReader(conn, 1<<16))
	for line := range strings.Lines(string(answer)) {
		if mode, ok := strings.CutPrefix(line, "Mode: "); ok {
			return strings.TrimSpace(mode)
		}
	}
	return modeNotServing
}
