package consensus_test

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/consensus"
)

// Every member accepts writes and sees its own write at once. Here and below, the test data is the size of a pool: do commits a command
// under an optional request ID, and size reads the member's local state.
func TestWritesThroughEveryMember(t *testing.T) {
	c := newCluster(t, 3)
	for i, s := range c.servers {
		v := s.do("", scale("p0", uint32(i+1)))
		if got := s.size("p0"); got != uint32(i+1) {
			t.Errorf("%s does not have its own write at %v: size %d", s.name, v, got)
		}
	}
	for _, s := range c.servers {
		if err := s.node.Sync(t.Context(), provisionrv1.Consistency_CONSISTENCY_LINEARIZABLE); err != nil {
			t.Fatal(err)
		}
		if got := s.size("p0"); got != 3 {
			t.Errorf("%s reads size %d after Sync, want 3", s.name, got)
		}
	}
	_, err := c.servers[1].node.Do(t.Context(), nil, "", scale("nosuch", 1))
	if !errs.Is(err, errs.NotFound) {
		t.Errorf("error of a refused command is %v, want not_found", err)
	}
	members, err := c.servers[2].node.Members(t.Context())
	if err != nil || len(members) != 3 {
		t.Fatalf("members: %v, %v", members, err)
	}
	for _, m := range members {
		if m.GetHealth() != "alive" || !m.GetVoter() {
			t.Errorf("member = %v, want a live voter", m)
		}
	}
}

func TestRequestIDsAreAppliedOnce(t *testing.T) {
	c := newCluster(t, 3)
	first := c.servers[0].do("same", scale("p0", 7))
	c.servers[1].do("", scale("p0", 8))
	again := c.servers[2].do("same", scale("p0", 7))
	if !proto.Equal(first, again) {
		t.Errorf("a repeated request has version %v, the first had %v", again, first)
	}
	if err := c.servers[2].node.Sync(t.Context(), provisionrv1.Consistency_CONSISTENCY_LEADER); err != nil {
		t.Fatal(err)
	}
	if got := c.servers[2].size("p0"); got != 8 {
		t.Errorf("a repeated request changed the size to %d", got)
	}
}

func TestLeaderLossAndCatchUp(t *testing.T) {
	c := newCluster(t, 3)
	old := c.leader()
	survivors := c.followers()
	ended := make(chan error, 1)
	started := make(chan struct{})
	// LeaderLoop calls its function again if the member loses and regains leadership.
	once := sync.OnceFunc(func() { close(started) })
	go func() {
		ended <- old.node.LeaderLoop(t.Context(), func(ctx context.Context) error {
			once()
			<-ctx.Done()
			return ctx.Err()
		})
	}()
	<-started
	begin := time.Now()
	// The write begins while the old leader dies and must not hang until its deadline.
	done := make(chan error, 1)
	go func() {
		_, err := survivors[0].node.Do(t.Context(), nil, "during", scale("p1", 5))
		done <- err
	}()
	old.stop()
	if err := <-done; err != nil {
		t.Fatalf("a write during the loss of the leader: %v", err)
	}
	if took := time.Since(begin); took > 5*time.Second {
		t.Errorf("a write took %v over the loss of the leader", took)
	}
	if err := <-ended; err == nil {
		t.Error("LeaderLoop of a closed node ends without an error")
	}
	survivors[1].do("", scale("p1", 6))
	old.start()
	c.eventually("the old leader has caught up", func() bool { return old.size("p1") == 6 })
}

func TestIsolatedLeaderServesNothingNew(t *testing.T) {
	c := newCluster(t, 3)
	old := c.leader()
	others := c.followers()
	c.net.isolate(old.name, true)
	others[0].do("", scale("p0", 3))
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if err := old.node.Sync(ctx, provisionrv1.Consistency_CONSISTENCY_LINEARIZABLE); !errs.Is(err, errs.Unavailable) {
		t.Errorf("a linearizable read in the minority: %v, want unavailable", err)
	}
	if err := old.node.Sync(ctx, provisionrv1.Consistency_CONSISTENCY_STALE); err != nil {
		t.Errorf("a stale read in the minority: %v", err)
	}
	if _, err := old.node.Do(ctx, nil, "", scale("p0", 9)); err == nil {
		t.Error("the minority accepted a write")
	}
	c.net.isolate(old.name, false)
	// The failed write has an unknown outcome, so either size is acceptable.
	c.eventually("the old leader follows", func() bool { return old.size("p0") == 3 || old.size("p0") == 9 })
}

// A restore through a follower resets every member's state to the snapshot. It raises the incarnation, the number that distinguishes
// the states before and after a restore, and DNS zone serials still increase.
func TestSaveAndRestore(t *testing.T) {
	c := &cluster{t: t, ca: newAuthority(t), net: newNetwork()}
	c.tune = func(config *consensus.Config) {
		// A change of leader during a restore stops a member, which is not what is tested here.
		config.HeartbeatTimeout, config.ElectionTimeout, config.LeaseTimeout = time.Second, time.Second, time.Second
	}
	c.run(3)
	c.servers[0].do("", scale("p0", 2))
	var saved bytes.Buffer
	if err := c.servers[1].node.SaveSnapshot(&saved); err != nil {
		t.Fatal(err)
	}
	c.servers[0].do("", scale("p0", 9))
	serial := func(s *server) uint32 {
		k := s.store.Read().Cluster()
		return k.GetSerialBase() + uint32(k.GetZoneIndex())
	}
	before := serial(c.leader())
	torn := bytes.NewReader(saved.Bytes()[:saved.Len()-3])
	if err := c.leader().node.RestoreSnapshot(t.Context(), torn); !errs.Is(err, errs.Invalid) {
		t.Errorf("a torn snapshot: %v, want invalid", err)
	}
	follower := c.followers()[0]
	if err := follower.node.RestoreSnapshot(t.Context(), bytes.NewReader(saved.Bytes())); err != nil {
		t.Fatal(err)
	}
	for _, s := range c.servers {
		c.eventually(s.name+" is restored", func() bool { return s.size("p0") == 2 && s.store.Read().Cluster().GetIncarnation() == 2 })
		if after := serial(s); int32(after-before) <= 0 {
			t.Errorf("the zone's serial went from %d to %d", before, after)
		}
	}
	if v := c.servers[2].do("", scale("p0", 4)); v.GetIncarnation() != 2 {
		t.Errorf("a write after the restore has version %v, want incarnation 2", v)
	}
	// A member that restarts after the restore has the new state.
	last := c.followers()[1]
	last.stop()
	last.start()
	c.eventually("the restarted member is there", func() bool { return last.size("p0") == 4 })
}

func TestMembersComeAndGo(t *testing.T) {
	c := newCluster(t, 3)
	leader := c.leader()
	gone := c.followers()[0]
	if err := c.followers()[1].node.RemoveMember(t.Context(), gone.name); err != nil {
		t.Fatal(err)
	}
	gone.stop()
	if err := leader.node.RemoveMember(t.Context(), gone.name); err != nil {
		t.Errorf("a second removal: %v", err)
	}
	leader.do("", scale("p0", 3))
	members, err := leader.node.Members(t.Context())
	if err != nil || len(members) != 2 {
		t.Errorf("%d members after a removal (%v), want 2", len(members), err)
	}
	if err := leader.node.AddMember(t.Context(), "never", "127.0.0.1:1"); err != nil {
		t.Fatal(err)
	}
	// The member that never started has no vote, so the two voters can still commit.
	leader.do("", scale("p0", 4))
}

func TestInvalidProposalsAreRefused(t *testing.T) {
	c := newCluster(t, 1)
	node := c.servers[0].node
	big := &raftlogv1.Request{Command: &raftlogv1.Command{Kind: &raftlogv1.Command_RecordEvent{RecordEvent: &raftlogv1.RecordEvent{
		Event: &provisionrv1.Event{Reason: "Big", Message: strings.Repeat("x", 9<<20)}}}}}
	for name, test := range map[string]struct {
		requests []*raftlogv1.Request
		kind     errs.Kind
	}{
		"none":    {nil, errs.Invalid},
		"many":    {make([]*raftlogv1.Request, 1025), errs.Invalid},
		"large":   {[]*raftlogv1.Request{big}, errs.Exhausted},
		"unknown": {[]*raftlogv1.Request{{Command: &raftlogv1.Command{}}}, errs.Unsupported},
		"future":  {[]*raftlogv1.Request{{FeatureLevel: 99, Command: scale("p0", 1)}}, errs.Unsupported},
	} {
		if _, err := node.Propose(t.Context(), test.requests...); !errs.Is(err, test.kind) {
			t.Errorf("%s: %v, want %s", name, err, test.kind)
		}
	}
	select {
	case err := <-c.servers[0].fatal:
		t.Errorf("the member stopped: %v", err)
	default:
	}
	if err := node.Bootstrap(); !errs.Is(err, errs.Conflict) {
		t.Errorf("a second bootstrap: %v, want Conflict", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := node.Propose(ctx, &raftlogv1.Request{Command: scale("p0", 1)}); !errors.Is(err, context.Canceled) && !errs.Is(err, errs.Canceled) {
		t.Errorf("a cancelled write: %v, want Canceled", err)
	}
}
