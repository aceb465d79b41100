package desired

import (
	"fmt"
	"log/slog"
	"testing"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/state"
)

// testCluster is a cluster's state, to which tests apply commands with the real state machine but without Raft.
type testCluster struct {
	store *state.Store
	fsm   *fsm.FSM
}

// newTestCluster returns a cluster with one server, a network, and a pool "zk" of size three.
func newTestCluster(t testing.TB) *testCluster {
	store := state.New()
	l := &testCluster{store, fsm.New(store, fsm.Level, slog.New(slog.DiscardHandler))}
	l.do(t, `init_cluster { cluster { id: "c-test" name: "test" feature_level: %d }
		objects { zone { metadata { name: "default" } spec { domain: "p.internal" } } }
		objects { provider { metadata { name: "local" } spec { local { owner: "s1" } } } }
		objects { network { metadata { name: "local" }
			spec { cidr: "10.88.0.0/24" provider: "local" managed: true ntp_servers: "10.88.0.1" http_proxy: "http://10.88.0.1:3142" } } }
		objects { pool { metadata { name: "zk" } spec { size: 3 os { distribution: "debian" release: "12" } } } } }`, fsm.Level)
	l.do(t, `put_member { member { metadata { name: "s1" } feature_level: %d agent_address: "192.0.2.1:7444" dns_address: "0.0.0.0:5353"
		network_hosts { key: "local" value: "10.88.0.1" } } }`, fsm.Level)
	return l
}

func (l *testCluster) mustApply(t testing.TB, c *raftlogv1.Command) {
	t.Helper()
	entry, err := proto.Marshal(&raftlogv1.Entry{Requests: []*raftlogv1.Request{{Command: c}}})
	if err != nil {
		t.Fatal(err)
	}
	if r := l.fsm.Apply(l.store.Read().Version().GetIndex()+1, entry); len(r) != 1 || r[0].Err != nil {
		t.Fatalf("%v: %v", c, r)
	}
}

// do applies a command in the protobuf text format.
func (l *testCluster) do(t testing.TB, format string, args ...any) {
	t.Helper()
	l.mustApply(t, parse(t, fmt.Sprintf(format, args...), &raftlogv1.Command{}))
}

func (l *testCluster) apply(t testing.TB, objects ...*provisionrv1.Object) {
	t.Helper()
	l.mustApply(t, &raftlogv1.Command{Kind: &raftlogv1.Command_ApplyObjects{ApplyObjects: &raftlogv1.ApplyObjects{Objects: objects}}})
}

// launch creates and launches the machine of a slot.
func (l *testCluster) launch(t testing.TB, pool string, index uint32) (id string) {
	t.Helper()
	id = fmt.Sprintf("m-%s-%d", pool, index)
	l.do(t, `create_machine { id: %q pool: %q index: %d pool_generation: %d }`, id, pool, index, l.store.Read().Pool(pool).GetMetadata().GetGeneration())
	l.do(t, `begin_launch { launch { machine_id: %q attempt: 1 } }`, id)
	return id
}

func poolObject(name string, spec *provisionrv1.PoolSpec) *provisionrv1.Object {
	return state.ObjectOf(&provisionrv1.Pool{Metadata: named(name), Spec: spec})
}

func named(name string) *provisionrv1.Metadata { return &provisionrv1.Metadata{Name: name} }
