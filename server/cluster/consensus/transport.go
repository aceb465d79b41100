package consensus

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/provisionr/provisionr/internal/errs"
)

// rpcTimeout bounds one Raft call on the network; a snapshot may take longer, by its size.
const rpcTimeout = 5 * time.Second

// streams implements raft.StreamLayer over connections that package transport has authenticated.
type streams struct {
	net.Listener
	node *Node
}

type address string

func (address) Network() string  { return "tcp" }
func (a address) String() string { return string(a) }

// Addr is the address that others use, not the one that the listener is bound to.
func (s *streams) Addr() net.Addr { return address(s.node.config.Address) }

func (s *streams) Accept() (net.Conn, error) {
	conn, err := s.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &inbound{Conn: conn}, nil
}

// inbound is an accepted connection that is closed if a read stalls in the middle of a request. It may be idle between requests. The
// timeout matters because Raft's main loop reads a snapshot directly from the connection, and cannot vote while it waits for a leader
// that has died halfway.
type inbound struct {
	net.Conn
	inRequest bool
}

func (c *inbound) Read(p []byte) (int, error) {
	if !c.inRequest {
		c.inRequest = true
		return c.Conn.Read(p)
	}
	defer time.AfterFunc(rpcTimeout, func() { _ = c.Close() }).Stop()
	return c.Conn.Read(p)
}

func (c *inbound) Write(p []byte) (int, error) {
	c.inRequest = false
	return c.Conn.Write(p)
}

func (s *streams) Dial(target raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.node.ctx, timeout)
	defer cancel()
	return s.node.config.Dial(ctx, s.node.memberAt(target), string(target))
}

// memberAt returns the name of the member at a Raft address, or "".
func (n *Node) memberAt(target raft.ServerAddress) string {
	r := n.raft.Load()
	if r == nil {
		return ""
	}
	for _, server := range r.GetConfiguration().Configuration().Servers {
		if server.Address == target {
			return string(server.ID)
		}
	}
	return ""
}

// await waits for a Raft future or the end of ctx. Its goroutine is not joined, because Raft never completes some futures during a
// shutdown.
func await(ctx context.Context, future raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- future.Error() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// raftError wraps a Raft error with the failed action and an [errs.Kind].
func raftError(what string, err error) *errs.Error {
	return errs.New(kindOfRaft(err), "cannot %s: %w", what, err).WithHint("%s", errs.HintOf(err))
}

func kindOfRaft(err error) errs.Kind {
	switch err {
	case raft.ErrNotLeader, raft.ErrLeadershipLost, raft.ErrLeadershipTransferInProgress, raft.ErrRaftShutdown,
		raft.ErrEnqueueTimeout, raft.ErrLeader:
		return errs.Unavailable
	case raft.ErrAbortedByRestore:
		// The caller must look at the restored state before it retries.
		return errs.Conflict
	}
	return errs.KindOf(err)
}

// retryable reports whether another leader might accept the request.
func retryable(err error) bool {
	switch err {
	case raft.ErrNotLeader, raft.ErrLeadershipLost, raft.ErrLeadershipTransferInProgress, raft.ErrRaftShutdown, raft.ErrEnqueueTimeout:
		return true
	}
	var failed storageError
	return errors.As(err, &failed) || errs.Is(err, errs.Unavailable)
}
