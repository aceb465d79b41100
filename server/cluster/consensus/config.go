package consensus

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"time"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/state"
)

// Conns connects to other members' gRPC services.
type Conns interface {
	Conn(ctx context.Context, member string) (*grpc.ClientConn, error)
}

// Config configures a Node, which is one member of the Raft cluster.
type Config struct {
	// Name of this member: its identity in the Raft configuration. Required.
	Name string
	// Address is host:port at which other members reach Listener. Required.
	Address string
	// DataDir holds log, votes and snapshots; it is made if it does not exist. Required.
	DataDir string
	// MustExist refuses an empty DataDir. A member that has lost its log would vote as if it had never acknowledged a write.
	MustExist bool
	// Listener accepts Raft streams of members, past their handshake. Required; Close closes it.
	Listener net.Listener
	// Dial opens a Raft stream to the named member at an address; the name is empty where it is not known. Required.
	Dial func(ctx context.Context, member, address string) (net.Conn, error)
	// Conns reaches the other members' MemberService. Required.
	Conns Conns
	// Store is the replicated state, and FSM is the state machine that writes to it. Both are required.
	Store *state.Store
	FSM   *fsm.FSM
	// Fatal is called once, in its own goroutine, when the member cannot continue. Optional.
	Fatal func(error)
	// Logger is required.
	Logger *slog.Logger

	// HeartbeatTimeout is how long a follower waits without contact from the leader before it starts an election. Default: 500ms.
	HeartbeatTimeout time.Duration
	// ElectionTimeout is how long an election may take. Default: 500ms.
	ElectionTimeout time.Duration
	// LeaseTimeout is how long a leader keeps leading without contact with a majority. It must not exceed HeartbeatTimeout. Default:
	// 500ms.
	LeaseTimeout time.Duration
	// CommitInterval is how often an idle leader tells its followers what is committed. Default: 10ms.
	CommitInterval time.Duration
	// SnapshotThreshold is the number of log entries between snapshots, and the number retained after a snapshot. Default: 8192.
	SnapshotThreshold uint64
	// SnapshotBytes is the same threshold for the size of the entries. Default: 128 MiB.
	SnapshotBytes uint64
	// SnapshotRows is the same threshold for the number of rows written, which bounds the work of a restart. Default: 131072.
	SnapshotRows uint64
	// SnapshotInterval is how often the threshold is checked. Default: 60s.
	SnapshotInterval time.Duration
	// MinFree is how many bytes of the disk are kept free: below it writes are refused. Default: 16 MiB.
	MinFree int64
}

func (c *Config) validateAndSetDefaults() error {
	for _, required := range []struct {
		missing bool
		name    string
	}{
		{c.Name == "", "Name"}, {c.Address == "", "Address"}, {c.DataDir == "", "DataDir"}, {c.Listener == nil, "Listener"},
		{c.Dial == nil, "Dial"}, {c.Conns == nil, "Conns"}, {c.Store == nil, "Store"}, {c.FSM == nil, "FSM"}, {c.Logger == nil, "Logger"},
	} {
		if required.missing {
			return errs.New(errs.Internal, "cannot open the Raft node: Config.%s is required", required.name)
		}
	}
	if c.Fatal == nil {
		c.Fatal = func(error) {}
	}
	c.HeartbeatTimeout = cmp.Or(c.HeartbeatTimeout, 500*time.Millisecond)
	c.ElectionTimeout = cmp.Or(c.ElectionTimeout, 500*time.Millisecond)
	c.LeaseTimeout = cmp.Or(c.LeaseTimeout, 500*time.Millisecond)
	c.CommitInterval = cmp.Or(c.CommitInterval, commitTimeout)
	c.SnapshotThreshold = cmp.Or(c.SnapshotThreshold, 8192)
	c.SnapshotBytes = cmp.Or(c.SnapshotBytes, 128<<20)
	c.SnapshotRows = cmp.Or(c.SnapshotRows, 1<<17)
	c.SnapshotInterval = cmp.Or(c.SnapshotInterval, time.Minute)
	c.MinFree = cmp.Or(c.MinFree, minFree)
	return nil
}

// minFree is how many bytes of the disk are kept free by default.
const minFree = 16 << 20
