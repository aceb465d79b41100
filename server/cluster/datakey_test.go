package cluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/ca"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/seal"
)

// keyCluster is a fake cluster for testing the distribution of the data key, which encrypts the cluster's secrets. Its members share
// one state, and each has its own sealing key with which the data key is wrapped for it.
type keyCluster struct {
	fakeRaft
	keys    map[string]*seal.MemberKey
	cas     map[string]*ca.CA
	servers []string
	leader  string
	// changes counts the commands that were to change the data key.
	changes int
}

// newKeyCluster begins a cluster with the members a, b and c, of which the first has the data key.
func newKeyCluster(t *testing.T) *keyCluster {
	t.Helper()
	store := state.New()
	k := &keyCluster{
		fakeRaft: fakeRaft{t: t, store: store, fsm: fsm.New(store, fsm.Level, slog.New(slog.DiscardHandler))},
		keys:     map[string]*seal.MemberKey{}, cas: map[string]*ca.CA{}, leader: "a",
	}
	for _, name := range []string{"a", "b", "c"} {
		key, err := seal.NewMemberKey()
		if err != nil {
			t.Fatal(err)
		}
		k.keys[name], k.servers = key, append(k.servers, name)
		k.cas[name] = k.authority(name, key)
	}
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	material, err := ca.Bootstrap(ca.BootstrapConfig{
		Cluster: &provisionrv1.Cluster{Name: "test", FeatureLevel: fsm.Level, DefaultZone: "default"},
		Objects: []*provisionrv1.Object{{Kind: &provisionrv1.Object_Zone{Zone: &provisionrv1.Zone{
			Metadata: &provisionrv1.Metadata{Name: "default"}, Spec: &provisionrv1.ZoneSpec{Domain: "provisionr.internal"},
		}}}},
		Member: k.record("a"), ServerKey: key.Public(), Now: time.Now(),
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, cmd := range material.Commands {
		k.commit(cmd)
	}
	for _, name := range []string{"b", "c"} {
		k.commit(&raftlogv1.Command{Kind: &raftlogv1.Command_PutMember{PutMember: &raftlogv1.PutMember{Member: k.record(name)}}})
	}
	return k
}

func (k *keyCluster) authority(name string, key *seal.MemberKey) *ca.CA {
	a, err := ca.New(ca.Config{State: func() ca.Records { return k.store.Read() }, Member: name, Key: key})
	if err != nil {
		k.t.Fatal(err)
	}
	return a
}

func (k *keyCluster) record(name string) *provisionrv1.Member {
	return &provisionrv1.Member{
		Metadata: &provisionrv1.Metadata{Name: name}, RaftAddress: name + ":1", SealingKey: k.keys[name].Public(), FeatureLevel: fsm.Level,
	}
}

func (k *keyCluster) Servers() []string { return k.servers }

func (k *keyCluster) Leader() string { return k.leader }

func (k *keyCluster) Do(ctx context.Context, caller *provisionrv1.Caller, id string, cmd *raftlogv1.Command) (*provisionrv1.Version, error) {
	if cmd.GetPutSealedKey() != nil {
		k.mu.Lock()
		k.changes++
		k.mu.Unlock()
	}
	return k.fakeRaft.Do(ctx, caller, id, cmd)
}

func (k *keyCluster) commit(commands ...*raftlogv1.Command) {
	k.t.Helper()
	for _, cmd := range commands {
		if _, err := k.Do(k.t.Context(), &provisionrv1.Caller{Name: "test"}, rand.Text(), cmd); err != nil {
			k.t.Fatal(err)
		}
	}
}

// startRepairers runs each member's dataKeyRepairer until the test ends.
func (k *keyCluster) startRepairers() {
	for _, name := range k.servers {
		d := &dataKeyRepairer{self: name, store: k.store, raft: k, ca: k.cas[name], log: slog.New(slog.DiscardHandler),
			caller: &provisionrv1.Caller{Name: name, Kind: "server"}}
		ctx, cancel := context.WithCancel(k.t.Context())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			if err := d.run(ctx); err != nil {
				k.t.Error(err)
			}
		}()
		k.t.Cleanup(func() { cancel(); <-ended })
	}
}

// sleep advances the fake clock and waits until all goroutines are idle.
func (k *keyCluster) sleep(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// checkKeyHolders checks that exactly these members can issue certificates, which requires the data key.
func (k *keyCluster) checkKeyHolders(want ...string) {
	k.t.Helper()
	var can []string
	for _, name := range []string{"a", "b", "c"} {
		key, err := pki.NewKey()
		if err != nil {
			k.t.Fatal(err)
		}
		if _, err := k.cas[name].IssueServer("x", key.Public(), nil); err == nil {
			can = append(can, name)
		}
	}
	if !slices.Equal(can, want) {
		k.t.Errorf("%v can issue, not %v", can, want)
	}
}

// events returns the messages of the events with a reason.
func (k *keyCluster) events(reason string) (messages []string) {
	for e := range k.store.Read().Events(0) {
		if e.GetReason() == reason {
			messages = append(messages, e.GetMessage())
		}
	}
	return messages
}

// checkEvents checks that there is one event with the reason for each of words, in order, and that it contains that text.
func (k *keyCluster) checkEvents(reason string, words ...string) {
	k.t.Helper()
	got := k.events(reason)
	ok := len(got) == len(words)
	for i := 0; ok && i < len(got); i++ {
		ok = strings.Contains(got[i], words[i])
	}
	if !ok {
		k.t.Errorf("events %s: %q, want %q", reason, got, words)
	}
}

// Each member runs a dataKeyRepairer, and together they ensure that exactly the members have the data key. Every case starts with the
// members a, b and c, of which only the leader a has the key. A repairer acts once a fault has lasted for keyGrace. checkEvents without
// any text expects no event.
func TestDataKey(t *testing.T) {
	for name, test := range map[string]func(k *keyCluster){
		"the leader wraps": func(k *keyCluster) {
			k.startRepairers()
			k.sleep(keyGrace / 2)
			k.checkKeyHolders("a")
			k.sleep(keyGrace)
			k.checkKeyHolders("a", "b", "c")
			k.sleep(time.Hour)
			if k.changes != 3 {
				k.t.Errorf("the data key was changed %d times, want 3: at the bootstrap, for b and for c", k.changes)
			}
			k.checkEvents("DataKeyWrapped", "server a wrapped the data key for server b", "server a wrapped the data key for server c")
			k.checkEvents("DataKeyFault")
		},
		"another wraps for the leader": func(k *keyCluster) {
			k.leader = "c"
			k.startRepairers()
			k.sleep(2 * keyGrace)
			k.checkKeyHolders("a", "b", "c")
		},
		"the leader cannot unwrap its copy": func(k *keyCluster) {
			// b gets the key, and a's sealing key is replaced by a wrong one. b must then wrap the key for c in the leader's place.
			k.commit(k.must(k.cas["a"].Admit("b", k.keys["b"].Public())))
			wrongKey, err := seal.NewMemberKey()
			if err != nil {
				k.t.Fatal(err)
			}
			k.cas["a"] = k.authority("a", wrongKey)
			k.startRepairers()
			k.sleep(time.Minute)
			k.checkKeyHolders("b", "c")
			k.checkEvents("DataKeyFault", "server a cannot repair it: cannot unwrap data key")
			k.checkEvents("DataKeyWrapped", "server b wrapped the data key for server c")
		},
		"a member that is not in Raft": func(k *keyCluster) {
			k.servers = []string{"a", "b"}
			k.startRepairers()
			k.sleep(time.Minute)
			k.checkKeyHolders("a", "b")
		},
		"a removal under way": func(k *keyCluster) {
			// A normal removal first takes the key from c and then deletes c's record. The gap is shorter than keyGrace, so no repair
			// happens.
			k.startRepairers()
			k.sleep(time.Minute)
			commands, err := k.cas["b"].Evict("c")
			if err != nil {
				k.t.Fatal(err)
			}
			k.commit(commands...)
			k.sleep(keyGrace / 2)
			k.commit(&raftlogv1.Command{Kind: &raftlogv1.Command_RemoveMember{RemoveMember: &raftlogv1.RemoveMember{Name: "c"}}})
			k.sleep(time.Hour)
			k.checkKeyHolders("a", "b")
			k.checkEvents("DataKeyReplaced")
		},
		"a removed member knows it": func(k *keyCluster) {
			// c's record is deleted while c still has the key, so key 1 must be replaced by key 2.
			k.startRepairers()
			k.sleep(time.Minute)
			k.commit(&raftlogv1.Command{Kind: &raftlogv1.Command_RemoveMember{RemoveMember: &raftlogv1.RemoveMember{Name: "c"}}})
			k.sleep(time.Minute)
			k.checkKeyHolders("a", "b")
			k.checkEvents("DataKeyReplaced", "is known to c")
			if key := k.store.Read().SealedKey(); key.GetNewest() != 2 || key.GetOldest() != 2 {
				k.t.Errorf("data keys %d to %d, want only key 2", key.GetOldest(), key.GetNewest())
			}
		},
		"an interrupted rotation": func(k *keyCluster) {
			commands, err := k.cas["a"].Evict("")
			if err != nil {
				k.t.Fatal(err)
			}
			k.commit(commands[0])
			k.startRepairers()
			k.sleep(time.Minute)
			k.checkKeyHolders("a", "b", "c")
			k.checkEvents("DataKeyReplaced", "interrupted")
			if key := k.store.Read().SealedKey(); key.GetNewest() != key.GetOldest() {
				k.t.Errorf("data keys %d to %d, want only one", key.GetOldest(), key.GetNewest())
			}
		},
		"nobody has it": func(k *keyCluster) {
			key := proto.CloneOf(k.store.Read().SealedKey())
			key.Version, key.Wrapped = key.Version+1, nil
			k.commit(&raftlogv1.Command{Kind: &raftlogv1.Command_PutSealedKey{PutSealedKey: &raftlogv1.PutSealedKey{Key: key}}})
			k.startRepairers()
			k.sleep(time.Hour)
			k.checkKeyHolders()
			k.checkEvents("DataKeyFault", "no server has the data key")
		},
		"one whose sealing key is broken": func(k *keyCluster) {
			// The key cannot be wrapped for b until b's record is corrected, but c must get it meanwhile.
			broken := k.record("b")
			broken.SealingKey = []byte("broken")
			k.commit(&raftlogv1.Command{Kind: &raftlogv1.Command_PutMember{PutMember: &raftlogv1.PutMember{Member: broken}}})
			k.startRepairers()
			k.sleep(24 * time.Hour)
			k.checkKeyHolders("a", "c")
			k.checkEvents("DataKeyFault", "server a cannot repair it", "server c cannot repair it")
			k.commit(&raftlogv1.Command{Kind: &raftlogv1.Command_PutMember{PutMember: &raftlogv1.PutMember{Member: k.record("b")}}})
			k.sleep(2 * maxKeyPause)
			k.checkKeyHolders("a", "b", "c")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(newKeyCluster(t)) })
		})
	}
}

func (k *keyCluster) must(cmd *raftlogv1.Command, err error) *raftlogv1.Command {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
	return cmd
}

// Members that have the key attempt a repair in a fixed order: the leader first, then by name. want lists the positions of a, b, c and
// d. The position of c is always -1, because it lacks the key.
func TestKeyHoldersRepairInOrder(t *testing.T) {
	f := keyFaults{holders: []string{"a", "b", "d"}}
	for leader, want := range map[string]string{"a": "0 1 -1 2", "b": "1 0 -1 2", "c": "0 1 -1 2", "d": "1 2 -1 0", "": "0 1 -1 2"} {
		var got []string
		for _, self := range []string{"a", "b", "c", "d"} {
			got = append(got, fmt.Sprint(f.position(self, leader)))
		}
		if text := strings.Join(got, " "); text != want {
			t.Errorf("leader %q: turns %s, want %s", leader, text, want)
		}
	}
}
