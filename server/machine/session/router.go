package session

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Local gives access to the agents that are connected to this member, which is this server of the cluster. [Hub] implements it.
type Local interface {
	// Sessions returns their machine ids and a number that changes with them.
	Sessions() (revision uint64, machineIDs []string)
	IsConnected(machineID string) bool
	// Behind returns why this member is too slow to serve its agents, or "".
	Behind() string
	Exec(ctx context.Context, machineID, slot string, req *provisionrv1.ExecRequest, send func(*provisionrv1.ExecResponse) error) error
	Verify(ctx context.Context, machineID string) error
	Ask(ctx context.Context, machineID string, ask *agentv1.Ask) (*agentv1.Answer, error)
	// Changed is closed at the next change.
	Changed() <-chan struct{}
}

// RouterConfig of a Router. All fields without a default are required.
type RouterConfig struct {
	// Self is this member's name.
	Self string
	// Members returns the names of all members, this one included.
	Members func() []string
	Local   Local
	// Conns reaches the other members.
	Conns interface {
		Conn(ctx context.Context, member string) (*grpc.ClientConn, error)
	}
	// NameOf names a machine in errors. Default: by its ID.
	NameOf func(id string) string
	// Interval is the polling interval. Default: 1s.
	Interval time.Duration
}

// Router tracks which member (server) of the cluster has each agent's session, and sends requests to the agent through that member.
//
// This information is not replicated: the Router polls the other members, and trusts each response for five intervals. If a member is
// unreachable or overloaded ("behind"), the view is incomplete, and callers must not conclude that its agents are disconnected.
type Router struct {
	config RouterConfig

	mu      sync.Mutex
	members map[string]remoteSessions
	// polling holds the members whose answer is awaited.
	polling map[string]bool
	// pollEnded is closed when the next poll ends.
	pollEnded chan struct{}
	// refreshes asks Run to poll the members that have not been polled since the given time.
	refreshes chan time.Time
	changed   chan struct{}
	// connected caches the machines of the members in revisions, as of those revisions.
	connected map[string]bool
	revisions map[string]uint64
}

// remoteSessions is another member's last answer.
type remoteSessions struct {
	revision uint64
	machines map[string]bool
	// at is when the answer arrived. behind is set if it came late, or said that the member is behind.
	at     time.Time
	behind bool
	// polledAt is when the last finished poll began, whether or not it was answered.
	polledAt time.Time
}

// A response is trusted for validIntervals. A poll times out only after pollIntervals, because a slow member still has its agents.
const validIntervals, pollIntervals = 5, 30

// isFresh reports whether an answer is recent enough to be believed.
func (r *Router) isFresh(v remoteSessions) bool {
	return time.Since(v.at) <= validIntervals*r.config.Interval
}

// NewRouter returns a Router. Its view is incomplete until Run has polled every member.
func NewRouter(c RouterConfig) (*Router, error) {
	if c.Self == "" || c.Members == nil || c.Local == nil || c.Conns == nil {
		return nil, errs.New(errs.Internal, "cannot gather sessions: a required field of the configuration is missing")
	}
	if c.NameOf == nil {
		c.NameOf = func(id string) string { return id }
	}
	c.Interval = cmp.Or(c.Interval, time.Second)
	return &Router{
		config: c, members: map[string]remoteSessions{}, polling: map[string]bool{},
		pollEnded: make(chan struct{}), refreshes: make(chan time.Time), changed: make(chan struct{}),
	}, nil
}

// Run polls the other members until ctx ends.
func (r *Router) Run(ctx context.Context) error {
	tick := time.NewTicker(r.config.Interval)
	defer tick.Stop()
	var polls sync.WaitGroup
	defer polls.Wait()
	local := r.config.Local.Changed()
	r.signal()
	r.poll(ctx, &polls, time.Now())
	for wasBehind := false; ; {
		select {
		case <-ctx.Done():
			return nil
		case since := <-r.refreshes:
			r.poll(ctx, &polls, since)
		case <-tick.C:
			r.poll(ctx, &polls, time.Now())
			if behind := r.Behind(); behind != wasBehind {
				wasBehind = behind
				r.signal()
			}
		case <-local:
			local = r.config.Local.Changed()
			r.signal()
		}
	}
}

func (r *Router) signal() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.signalLocked()
}

func (r *Router) signalLocked() {
	close(r.changed)
	r.changed = make(chan struct{})
}

// poll starts a request to each other member that has not been polled since the given time and has no request in flight, so a slow member
// does not delay the others.
func (r *Router) poll(ctx context.Context, polls *sync.WaitGroup, since time.Time) {
	members := r.config.Members()
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.members, func(name string, _ remoteSessions) bool { return !slices.Contains(members, name) })
	for _, name := range members {
		if known := r.members[name]; name != r.config.Self && !r.polling[name] && known.polledAt.Before(since) {
			r.polling[name] = true
			polls.Go(func() { r.pollMember(ctx, name, known) })
		}
	}
}

// pollMember replaces what is known of a member with its next answer.
func (r *Router) pollMember(ctx context.Context, name string, known remoteSessions) {
	asked := time.Now()
	answer, err := r.askForSessions(ctx, name, known.revision)
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.polling, name)
	known.polledAt = asked
	r.members[name] = known
	close(r.pollEnded)
	r.pollEnded = make(chan struct{})
	if err != nil {
		return
	}
	latest := known
	latest.at = time.Now()
	if !answer.GetUnchanged() {
		latest.revision, latest.machines = answer.GetRevision(), setOf(answer.GetMachines())
	}
	latest.behind = answer.GetBehind() || latest.at.Sub(asked) > validIntervals*r.config.Interval
	r.members[name] = latest
	if !r.isFresh(known) || known.revision != latest.revision {
		r.signalLocked()
	}
}

func (r *Router) askForSessions(ctx context.Context, member string, revision uint64) (*memberv1.SessionsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, pollIntervals*r.config.Interval)
	defer cancel()
	conn, err := r.config.Conns.Conn(ctx, member)
	if err != nil {
		return nil, err
	}
	return memberv1.NewMemberServiceClient(conn).Sessions(ctx, &memberv1.SessionsRequest{Revision: revision})
}

// Refresh brings the view up to date, so that it includes an agent that connected to another member since the last poll. It waits for at
// most one interval, and not at all for a member that is down or behind. Concurrent calls share their polls.
func (r *Router) Refresh(ctx context.Context) {
	since, members := time.Now(), r.config.Members()
	ctx, cancel := context.WithTimeout(ctx, r.config.Interval)
	defer cancel()
	isAwaited := func(name string) bool {
		s := r.members[name]
		return r.isFresh(s) && !s.behind && s.polledAt.Before(since)
	}
	for {
		r.mu.Lock()
		awaited, pollEnded := slices.ContainsFunc(members, isAwaited), r.pollEnded
		r.mu.Unlock()
		if !awaited {
			return
		}
		select {
		case r.refreshes <- since:
		case <-ctx.Done():
			return
		}
		select {
		case <-pollEnded:
		case <-ctx.Done():
			return
		}
	}
}

// Behind reports whether any member says that it is behind, or answers late. One that does not answer at all is down, and its agents leave it.
func (r *Router) Behind() bool {
	if r.config.Local.Behind() != "" {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.members {
		if s.behind && time.Since(s.at) <= pollIntervals*r.config.Interval {
			return true
		}
	}
	return false
}

func setOf(ids []string) map[string]bool {
	set := make(map[string]bool, len(ids))
	for _, id := range ids {
		set[id] = true
	}
	return set
}

// Connected returns the connected machines. Complete is false if some member is behind, or its answer is missing or too old.
// Callers share the set, and must not change it.
func (r *Router) Connected() (machines map[string]bool, complete bool) {
	revision, local := r.config.Local.Sessions()
	members, complete := r.config.Members(), !r.Behind()
	r.mu.Lock()
	defer r.mu.Unlock()
	revisions := map[string]uint64{r.config.Self: revision}
	for _, name := range members {
		if s := r.members[name]; r.isFresh(s) {
			revisions[name] = s.revision
		} else if name != r.config.Self {
			complete = false
		}
	}
	if !maps.Equal(revisions, r.revisions) {
		r.connected, r.revisions = setOf(local), revisions
		for name := range revisions {
			maps.Copy(r.connected, r.members[name].machines)
		}
	}
	return r.connected, complete
}

// IsConnected is [Router.Connected] for one machine.
func (r *Router) IsConnected(machineID string) bool {
	member := r.find(machineID)
	return member != "" && (member == r.config.Self || !r.isUnresponsive(member))
}

// Changed is closed at the next change.
func (r *Router) Changed() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed
}

// find returns the member that has the machine's session, or "".
func (r *Router) find(machineID string) string {
	if r.config.Local.IsConnected(machineID) {
		return r.config.Self
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	// The last answer of a member that is down still lists the agents that have left it since.
	newest := ""
	for name, s := range r.members {
		if s.machines[machineID] && s.at.After(r.members[newest].at) {
			newest = name
		}
	}
	return newest
}
