package runlog

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/singleflight"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/state"
)

// State is this server's copy of the replicated state.
type State interface {
	Read() *state.Snapshot
	Watch(tables ...state.Table) <-chan struct{}
}

// Fleet reaches agents and the other servers.
type Fleet interface {
	Ask(ctx context.Context, machineID string, ask *agentv1.Ask) (*agentv1.Answer, error)
	// ReadCopy returns a part of a log from another server that has a copy. If none has, the part is marked as absent. The error names
	// any servers that did not respond.
	ReadCopy(ctx context.Context, req *agentv1.ReadOutput) (*agentv1.OutputPart, error)
}

// Config of Logs. All fields are required.
type Config struct {
	Copies Copies
	State  State
	Fleet  Fleet
	Logger *slog.Logger
}

// Logs stores and reads the output of workflow commands. It reads from this server's copies, from other servers and from agents.
type Logs struct {
	config Config
	queue  chan copyJob
	// written counts the bytes of the copies that were made since the last pruning.
	written atomic.Int64
	pruning sync.Mutex

	// polls lets clients that follow the same log share one request to the agent.
	polls singleflight.Group
	mu    sync.Mutex
	// limiters has an entry for each machine with requests in flight.
	limiters map[string]*agentLimiter
}

// New returns a Logs. The caller must start [Logs.Run], which does the copying from machines.
func New(c Config) *Logs {
	return &Logs{config: c, queue: make(chan copyJob, maxQueued), limiters: map[string]*agentLimiter{}}
}
