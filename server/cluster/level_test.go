package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/ca"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/seal"
)

// fakeRaft applies commands directly to the real state machine.
type fakeRaft struct {
	t     *testing.T
	store *state.Store
	fsm   *fsm.FSM

	mu    sync.Mutex
	index uint64
}

func (l *fakeRaft) Do(_ context.Context, caller *provisionrv1.Caller, id string, cmd *raftlogv1.Command) (*provisionrv1.Version, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	entry, err := proto.Marshal(&raftlogv1.Entry{Requests: []*raftlogv1.Request{{
		Id: id, Time: timestamppb.Now(), Caller: caller, FeatureLevel: fsm.Needs(cmd), Command: cmd,
	}}})
	if err != nil {
		return nil, err
	}
	l.index++
	results := l.fsm.Apply(l.index, entry)
	if err := l.fsm.Stopped(); err != nil {
		return nil, err
	}
	if results[0].Err != nil {
		return nil, results[0].Err
	}
	return results[0].Version, nil
}

func (l *fakeRaft) mustCommit(commands ...*raftlogv1.Command) {
	l.t.Helper()
	for _, cmd := range commands {
		if _, err := l.Do(l.t.Context(), nil, rand.Text(), cmd); err != nil {
			l.t.Fatal(err)
		}
	}
}

func (l *fakeRaft) waitUntil(what string, condition func(*state.Snapshot) bool) {
	l.t.Helper()
	deadline := time.After(10 * time.Second)
	for {
		changed := l.store.Watch()
		if condition(l.store.Read()) {
			return
		}
		select {
		case <-changed:
		case <-deadline:
			l.t.Fatalf("not in time: %s", what)
		}
	}
}

// newFakeRaft begins a cluster at a feature level, and returns the authority of its one member a.
func newFakeRaft(t *testing.T, level uint32) (*fakeRaft, *ca.CA) {
	t.Helper()
	store := state.New()
	l := &fakeRaft{t: t, store: store, fsm: fsm.New(store, fsm.Level, slog.New(slog.DiscardHandler))}
	sealing, err := seal.NewMemberKey()
	if err != nil {
		t.Fatal(err)
	}
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	m, err := ca.Bootstrap(ca.BootstrapConfig{
		Cluster: &provisionrv1.Cluster{Name: "test", FeatureLevel: level}, Member: memberAt("a", level, sealing.Public()),
		ServerKey: key.Public(), Hosts: []string{"127.0.0.1"}, Now: time.Now(),
		Objects: []*provisionrv1.Object{
			{Kind: &provisionrv1.Object_Zone{Zone: &provisionrv1.Zone{
				Metadata: &provisionrv1.Metadata{Name: "default"}, Spec: &provisionrv1.ZoneSpec{Domain: "p.internal"},
			}}},
			{Kind: &provisionrv1.Object_Provider{Provider: &provisionrv1.Provider{
				Metadata: &provisionrv1.Metadata{Name: "local"},
				Spec:     &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Local{Local: &provisionrv1.LocalProvider{Owner: "a"}}},
			}}},
			{Kind: &provisionrv1.Object_Network{Network: &provisionrv1.Network{
				Metadata: &provisionrv1.Metadata{Name: "local"}, Spec: &provisionrv1.NetworkSpec{Cidr: "10.88.0.0/24", Provider: "local", Managed: true},
			}}},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	l.mustCommit(m.Commands...)
	authority, err := ca.New(ca.Config{State: func() ca.Records { return store.Read() }, Member: "a", Key: sealing})
	if err != nil {
		t.Fatal(err)
	}
	return l, authority
}

func memberAt(name string, level uint32, sealingKey []byte) *provisionrv1.Member {
	return &provisionrv1.Member{Metadata: &provisionrv1.Metadata{Name: name}, FeatureLevel: level, SealingKey: sealingKey, RaftAddress: "127.0.0.1:1"}
}

// The cluster's feature level, which determines the commands that may be used, rises only when the last member is upgraded.
func TestRollingUpgrade(t *testing.T) {
	l, _ := newFakeRaft(t, version.Previous.Level)
	l.mustCommit(putMember(memberAt("b", version.Previous.Level, nil)), putMember(memberAt("c", version.Previous.Level, nil)))
	ctx, cancel := context.WithCancel(t.Context())
	var loops sync.WaitGroup
	levels := &featureLevelRaiser{store: l.store, raft: l, caller: &provisionrv1.Caller{Name: "a", Kind: "server"}, log: slog.New(slog.DiscardHandler)}
	loops.Go(func() { _ = levels.run(ctx) })
	defer loops.Wait()
	defer cancel()
	for _, name := range []string{"a", "b", "c"} {
		if level := l.store.Read().FeatureLevel(); level != version.Previous.Level {
			t.Fatalf("before %s is upgraded the cluster is at level %d", name, level)
		}
		m := proto.CloneOf(l.store.Read().Member(name))
		m.FeatureLevel = fsm.Level
		l.mustCommit(putMember(m))
	}
	l.waitUntil("the cluster is at the new level", func(s *state.Snapshot) bool { return s.FeatureLevel() == fsm.Level })
}

// Future applies a command to a copy of the state, and the copy and the real state do not affect each other.
func TestFuture(t *testing.T) {
	l, _ := newFakeRaft(t, fsm.Level)
	pool := func(spec *provisionrv1.PoolSpec) *raftlogv1.Command {
		spec.Os = &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"}
		objects := []*provisionrv1.Object{state.ObjectOf(&provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: "web"}, Spec: spec})}
		return &raftlogv1.Command{Kind: &raftlogv1.Command_ApplyObjects{ApplyObjects: &raftlogv1.ApplyObjects{Objects: objects}}}
	}
	present := l.store.Read()
	after, err := Future(l.store.Read(), &provisionrv1.Caller{Name: "ann"}, pool(&provisionrv1.PoolSpec{Size: 2}))
	if err != nil {
		t.Fatal(err)
	}
	if after.Pool("web").GetSpec().GetSize() != 2 || after.Slot("web-2") == nil || after.Version().GetIndex() != present.Version().GetIndex()+1 {
		t.Errorf("after: %v at %v, want size 2 at the next index", after.Pool("web"), after.Version())
	}
	if now := l.store.Read(); now.Pool("web") != nil || now.Version().GetIndex() != present.Version().GetIndex() {
		t.Error("the preview changed the real state")
	}
	if _, err := Future(l.store.Read(), nil, pool(&provisionrv1.PoolSpec{Size: 2, Network: "none"})); !errs.Is(err, errs.Invalid) {
		t.Errorf("a pool in an unknown network: %v, want Invalid", err)
	}
	// A later write to the real state does not change the copy.
	l.mustCommit(pool(&provisionrv1.PoolSpec{Size: 1}))
	if after.Pool("web").GetSpec().GetSize() != 2 || l.store.Read().Pool("web").GetMetadata().GetGeneration() != 1 {
		t.Error("the real state and the preview are not independent")
	}
	old, _ := newFakeRaft(t, version.Previous.Level)
	if _, err := Future(old.store.Read(), nil, pool(&provisionrv1.PoolSpec{PackageLock: "none"})); !errs.Is(err, errs.Unsupported) {
		t.Errorf("a value of this release at the previous one's level: %v, want Unsupported", err)
	}
}

// levelRecorder records the proposed feature levels in asked. It fails the first refuse proposals and applies the rest.
type levelRecorder struct {
	store  *state.Store
	refuse int
	asked  []uint32
}

func (l *levelRecorder) Do(_ context.Context, _ *provisionrv1.Caller, _ string, cmd *raftlogv1.Command) (*provisionrv1.Version, error) {
	level := cmd.GetSetFeatureLevel().GetLevel()
	l.asked = append(l.asked, level)
	if l.refuse > 0 {
		l.refuse--
		return nil, errors.New("no quorum")
	}
	writeState(l.store, func(tx *state.Tx) { tx.PutCluster(&provisionrv1.Cluster{FeatureLevel: level}) })
	return nil, nil
}

// The level rises to the lowest level that the members support: 2, once a supports 2 and b supports 3. A failed proposal is retried.
func TestLevelRisesToLowestSupported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := state.New()
		raft := &levelRecorder{store: store, refuse: 1}
		member := func(name string, level uint32) *provisionrv1.Member {
			m := memberRow(name, name+":1")
			m.FeatureLevel = level
			return m
		}
		writeState(store, func(tx *state.Tx) {
			tx.PutCluster(&provisionrv1.Cluster{FeatureLevel: 1})
			tx.Put(member("a", 2))
			tx.Put(member("b", 1))
		})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() {
			_ = (&featureLevelRaiser{store: store, raft: raft, log: slog.New(slog.DiscardHandler)}).run(ctx)
		}()
		synctest.Wait()
		if len(raft.asked) > 0 {
			t.Errorf("proposed the levels %v before b was upgraded, want none", raft.asked)
		}
		writeState(store, func(tx *state.Tx) { tx.Put(member("b", 3)) })
		synctest.Wait()
		time.Sleep(admitRetry)
		synctest.Wait()
		if level := store.Read().Cluster().GetFeatureLevel(); level != 2 || !slices.Equal(raft.asked, []uint32{2, 2}) {
			t.Errorf("level %d after %v, want level 2 after one retry", level, raft.asked)
		}
	})
}
