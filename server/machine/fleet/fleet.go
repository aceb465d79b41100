package fleet

import (
	"context"
	"maps"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Local is the agents connected to this member.
type Local interface {
	// Sessions returns their machine ids and a number that changes with them.
	Sessions() (revision uint64, machineIDs []string)
	IsConnected(machineID string) bool
	Exec(ctx context.Context, machineID, slot string, req *provisionrv1.ExecRequest, send func(*provisionrv1.ExecResponse) error) error
	Verify(ctx context.Context, machineID string) error
	Ask(ctx context.Context, machineID string, ask *agentv1.Ask) (*agentv1.Answer, error)
	// Changed is closed at the next change.
	Changed() <-chan struct{}
}

// Config of a Fleet. All fields without a default are required.
type Config struct {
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
	// Interval is the polling interval and the timeout of one poll. Default: 1s.
	Interval time.Duration
}

// Fleet tracks which agents are connected to any member by polling the other members. An answer is valid for five intervals.
type Fleet struct {
	config Config

	mu      sync.Mutex
	members map[string]view
	changed chan struct{}
}

// view is another member's last answer.
type view struct {
	revision uint64
	machines map[string]bool
	at       time.Time
}

// valid reports whether an answer is recent enough to be believed.
func (f *Fleet) valid(v view) bool { return time.Since(v.at) <= 5*f.config.Interval }

// New returns a Fleet. Its view is incomplete until Run has polled every member.
func New(c Config) (*Fleet, error) {
	if c.Self == "" || c.Members == nil || c.Local == nil || c.Conns == nil {
		return nil, errs.New(errs.Internal, "cannot gather sessions: a required field of the configuration is missing")
	}
	if c.NameOf == nil {
		c.NameOf = func(id string) string { return id }
	}
	if c.Interval == 0 {
		c.Interval = time.Second
	}
	return &Fleet{config: c, members: map[string]view{}, changed: make(chan struct{})}, nil
}

// Run polls the other members until ctx ends.
func (f *Fleet) Run(ctx context.Context) error {
	tick := time.NewTicker(f.config.Interval)
	defer tick.Stop()
	local := f.config.Local.Changed()
	f.localChanged()
	for {
		f.ask(ctx)
		// Local changes are passed on at once, between the ticks too.
		for again := true; again; {
			select {
			case <-ctx.Done():
				return nil
			case <-tick.C:
				again = false
			case <-local:
				local = f.config.Local.Changed()
				f.localChanged()
			}
		}
	}
}

func (f *Fleet) localChanged() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.touch()
}

func (f *Fleet) touch() {
	close(f.changed)
	f.changed = make(chan struct{})
}

// ask polls all other members concurrently.
func (f *Fleet) ask(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, f.config.Interval)
	defer cancel()
	current := map[string]bool{}
	var all sync.WaitGroup
	for _, name := range f.config.Members() {
		current[name] = true
		if name != f.config.Self {
			all.Go(func() { f.askMember(ctx, name) })
		}
	}
	all.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.members, func(name string, _ view) bool { return !current[name] })
}

func (f *Fleet) askMember(ctx context.Context, name string) {
	conn, err := f.config.Conns.Conn(ctx, name)
	if err != nil {
		return
	}
	f.mu.Lock()
	known := f.members[name]
	f.mu.Unlock()
	asked := time.Now()
	answer, err := memberv1.NewMemberServiceClient(conn).Sessions(ctx, &memberv1.SessionsRequest{Revision: known.revision})
	if err != nil {
		return
	}
	if answer.GetUnchanged() {
		f.set(name, view{revision: known.revision, machines: known.machines, at: asked})
		return
	}
	f.set(name, view{revision: answer.GetRevision(), machines: setOf(answer.GetMachines()), at: asked})
}

func setOf(ids []string) map[string]bool {
	set := make(map[string]bool, len(ids))
	for _, id := range ids {
		set[id] = true
	}
	return set
}

func (f *Fleet) set(name string, s view) {
	f.mu.Lock()
	defer f.mu.Unlock()
	before, known := f.members[name]
	f.members[name] = s
	if !known || before.revision != s.revision {
		f.touch()
	}
}

// Connected returns the connected machines. Complete is false if some member's answer is missing or too old.
func (f *Fleet) Connected() (machines map[string]bool, complete bool) {
	_, local := f.config.Local.Sessions()
	machines, complete = setOf(local), true
	for _, name := range f.config.Members() {
		f.mu.Lock()
		s := f.members[name]
		f.mu.Unlock()
		if f.valid(s) {
			maps.Copy(machines, s.machines)
		} else if name != f.config.Self {
			complete = false
		}
	}
	return machines, complete
}

// IsConnected is [Fleet.Connected] for one machine.
func (f *Fleet) IsConnected(machineID string) bool {
	holder := f.find(machineID)
	return holder != "" && (holder == f.config.Self || !f.silent(holder))
}

// Changed is closed at the next change.
func (f *Fleet) Changed() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changed
}

// find returns the member that has the machine's session, or "".
func (f *Fleet) find(machineID string) string {
	if f.config.Local.IsConnected(machineID) {
		return f.config.Self
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	// The last answer of a member that is down still lists the agents that have left it since.
	newest := ""
	for name, s := range f.members {
		if s.machines[machineID] && s.at.After(f.members[newest].at) {
			newest = name
		}
	}
	return newest
}

// holder is find for a call that needs the session.
func (f *Fleet) holder(machineID string) (string, error) {
	if member := f.find(machineID); member != "" {
		return member, nil
	}
	name := f.config.NameOf(machineID)
	return "", errs.New(errs.Unavailable, "the agent of machine %s is not connected", name).
		WithHint("`provisionr describe machine %s` shows why, and `provisionr console %[1]s` its boot console", name)
}
