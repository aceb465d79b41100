package state

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

func versionAt(index uint64) *provisionrv1.Version {
	return &provisionrv1.Version{Incarnation: 1, Index: index}
}

// write applies one transaction at an index and publishes it.
func write(t testing.TB, s *Store, index uint64, do func(tx *Tx)) {
	t.Helper()
	tx := s.Begin()
	do(tx)
	tx.SetVersion(versionAt(index))
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	s.Publish()
}

func metadataNamed(name string) *provisionrv1.Metadata { return &provisionrv1.Metadata{Name: name} }

// filledStore returns a store with rows in many tables, including a pool "a" of 12 machines and an empty pool "a-b".
func filledStore(t testing.TB) *Store {
	t.Helper()
	s := New()
	write(t, s, 1, func(tx *Tx) {
		tx.PutCluster(&provisionrv1.Cluster{Id: "c", Incarnation: 1, DefaultZone: "default"})
		tx.PutSealedKey(&raftlogv1.SealedKey{Version: 1, Wrapped: map[string][]byte{"b": {1}, "a": {2}, "c": {3}}})
		for _, row := range []any{
			&provisionrv1.Zone{Metadata: metadataNamed("default"),
				Spec: &provisionrv1.ZoneSpec{Domain: "d.test", Records: []*provisionrv1.StaticRecord{{Name: "www"}}}},
			&provisionrv1.Network{Metadata: metadataNamed("local"), Spec: &provisionrv1.NetworkSpec{Provider: "local", Cidr: "10.0.0.0/24"}},
			&provisionrv1.Network{Metadata: metadataNamed("aaa"), Spec: &provisionrv1.NetworkSpec{Provider: "local", Cidr: "10.1.0.0/24"}},
			&provisionrv1.Provider{Metadata: metadataNamed("local")},
			&provisionrv1.User{Metadata: metadataNamed("u")},
			&provisionrv1.Token{Metadata: metadataNamed("t"), User: "u"},
			&provisionrv1.Member{Metadata: metadataNamed("s1")},
			&raftlogv1.Authority{Id: "k"},
			&raftlogv1.JoinToken{Id: "j"},
			&raftlogv1.Revocation{Id: "serial/1"},
			&provisionrv1.Pool{
				Metadata: &provisionrv1.Metadata{Name: "a", Labels: map[string]string{"x": "1", "y": "2", "z": "3"}, Generation: 2},
				Spec:     &provisionrv1.PoolSpec{Size: 12, Aliases: []string{"web"}},
			},
			&provisionrv1.Pool{Metadata: metadataNamed("a-b"), Spec: &provisionrv1.PoolSpec{}},
		} {
			tx.Put(row)
		}
		for i := uint32(12); i >= 1; i-- {
			name, id := fmt.Sprintf("a-%d", i), fmt.Sprintf("m-%d", i)
			tx.Put(&provisionrv1.Slot{Metadata: metadataNamed(name), Pool: "a", Index: i, Holder: id, Fqdn: name + ".d.test"})
			tx.Put(&provisionrv1.Machine{Metadata: metadataNamed(id), Spec: &provisionrv1.MachineSpec{Pool: "a", Index: i, Slot: name},
				Status: &provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_PENDING}})
			tx.Put(&provisionrv1.AddressClaim{Metadata: metadataNamed("local/" + name), Network: "local", Address: fmt.Sprintf("10.0.0.%d", i), Machine: id})
			tx.Put(&provisionrv1.Proof{Machine: id, Assumption: "clock", Observer: "m-1"})
			tx.AddEvent(&provisionrv1.Event{Reason: "X"}, versionAt(1))
			tx.RememberRequest(&raftlogv1.AppliedRequest{Id: "r-" + name, Version: versionAt(uint64(i))})
		}
	})
	return s
}

func collect[T any](seq func(func(T) bool), name func(T) string) []string {
	var out []string
	for row := range seq {
		out = append(out, name(row))
	}
	return out
}

func TestReads(t *testing.T) {
	s := filledStore(t).Read()
	slots := collect(s.SlotsOf("a"), func(r *provisionrv1.Slot) string { return r.GetMetadata().GetName() })
	if want := []string{"a-1", "a-2", "a-3", "a-4", "a-5", "a-6", "a-7", "a-8", "a-9", "a-10", "a-11", "a-12"}; !slices.Equal(slots, want) {
		t.Errorf("slots of a: %v, want %v", slots, want)
	}
	claims := collect(s.Claims("local"), func(c *provisionrv1.AddressClaim) string { return c.GetAddress() })
	if claims[1] != "10.0.0.2" || claims[11] != "10.0.0.12" || s.LastClaim("local").GetAddress() != "10.0.0.12" {
		t.Errorf("claims are not in the order of addresses: %v", claims)
	}
	if n := len(collect(s.MachinesOf("a-b"), func(m *provisionrv1.Machine) string { return "" })); n != 0 {
		t.Errorf("pool a-b has %d machines of pool a", n)
	}
	for _, name := range []string{"m-10", "a-10", "a-10.d.test"} {
		if got := s.MachineNamed(name).GetMetadata().GetName(); got != "m-10" {
			t.Errorf("machine named %s is %q, want m-10", name, got)
		}
	}
	for _, name := range []string{"", "a-1", "m-", "a-13", "a-1.d", "d.test"} {
		if got := s.Machine(name); got != nil {
			t.Errorf("machine %q is %v, want nil", name, got)
		}
	}
	if s.MachineNamed("a-1.d") != nil || s.MachineNamed("") != nil || s.Pool("nosuch") != nil || s.Claim("local", "10.0.0.99") != nil {
		t.Error("a row was found that does not exist")
	}
	if n := s.NetworkOf(s.Pool("a")); n.GetMetadata().GetName() != "local" {
		t.Errorf("the pool's network is %v, want local", n)
	}
	if s.MachineCount() != 12 {
		t.Errorf("MachineCount = %d, want 12", s.MachineCount())
	}
}

func TestSnapshotsNeverChange(t *testing.T) {
	s := filledStore(t)
	before := s.Read()
	write(t, s, 2, func(tx *Tx) { tx.Delete(before.Machine("m-1")) })
	if before.Machine("m-1") == nil || s.Read().Machine("m-1") != nil {
		t.Error("a deletion shows in the old snapshot or not in the new one")
	}
	tx := s.Begin()
	tx.Delete(before.Machine("m-2"))
	tx.Abort()
	s.Publish()
	if s.Read().Machine("m-2") == nil || s.Read().MachineCount() != 11 {
		t.Error("an aborted transaction changed the state")
	}
	tx = s.Begin()
	tx.Put(&provisionrv1.Event{})
	if err := tx.Commit(); err == nil {
		t.Error("a row without a table was accepted")
	}
}

func closed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

func TestWatch(t *testing.T) {
	s := filledStore(t)
	pools, either, all := s.Watch(TablePools), s.Watch(TablePools, TableMachines), s.Watch()
	if s.Watch(TablePools) != pools {
		t.Error("two watchers of one table have two channels: they would pile up")
	}
	write(t, s, 2, func(tx *Tx) {
		tx.Put(&provisionrv1.Machine{Metadata: metadataNamed("m-new"), Spec: &provisionrv1.MachineSpec{Pool: "a"}})
	})
	if closed(pools) || !closed(either) || !closed(all) {
		t.Errorf("after a machine: pools %v, pools or machines %v, all %v; want false, true, true", closed(pools), closed(either), closed(all))
	}
	all = s.Watch()
	write(t, s, 3, func(*Tx) {})
	if !closed(all) || closed(pools) {
		t.Error("an entry without changes must wake only the watchers of all tables")
	}
	var saved bytes.Buffer
	if err := s.Read().Save(&saved); err != nil {
		t.Fatal(err)
	}
	if err := s.Restore(&saved); err != nil {
		t.Fatal(err)
	}
	if !closed(pools) {
		t.Error("a restore did not wake the watcher of pools")
	}
}

func TestHistoryIsBounded(t *testing.T) {
	s := New()
	write(t, s, 1, func(tx *Tx) {
		for i := range MaxEvents + 5 {
			tx.AddEvent(&provisionrv1.Event{Reason: fmt.Sprint(i)}, versionAt(uint64(i/2)))
		}
		for i := range MaxApplied + 5 {
			tx.RememberRequest(&raftlogv1.AppliedRequest{Id: fmt.Sprint("r", i), Version: versionAt(uint64(i))})
		}
	})
	events := collect(s.Read().Events(0), func(e *provisionrv1.Event) string { return e.GetReason() })
	if len(events) != MaxEvents || events[0] != "5" {
		t.Errorf("%d events starting at %s, want MaxEvents starting at 5", len(events), events[0])
	}
	if s.Read().AppliedRequest("r4") != nil || s.Read().AppliedRequest("r5") == nil {
		t.Error("want request r4 dropped and r5 retained")
	}
	// Two events share each log index, so only the last three events have an index above MaxEvents/2.
	if after := collect(s.Read().Events(MaxEvents/2), func(e *provisionrv1.Event) string { return e.GetReason() }); len(after) != 3 {
		t.Errorf("events after an index: %v, want 3", after)
	}
	// The limits also apply after a restore.
	var saved bytes.Buffer
	if err := s.Read().Save(&saved); err != nil {
		t.Fatal(err)
	}
	if err := s.Restore(&saved); err != nil {
		t.Fatal(err)
	}
	write(t, s, MaxEvents, func(tx *Tx) { tx.AddEvent(&provisionrv1.Event{}, versionAt(MaxEvents)) })
	if n := len(collect(s.Read().Events(0), func(*provisionrv1.Event) string { return "" })); n != MaxEvents {
		t.Errorf("%d events after a restore, want MaxEvents", n)
	}
}

func TestSaveAndRestore(t *testing.T) {
	s := filledStore(t)
	var saved, again bytes.Buffer
	if err := s.Read().Save(&saved); err != nil {
		t.Fatal(err)
	}
	restored := New()
	if err := restored.Restore(bytes.NewReader(saved.Bytes())); err != nil {
		t.Fatal(err)
	}
	if err := restored.Read().Save(&again); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(saved.Bytes(), again.Bytes()) {
		t.Error("a restored state does not save to the same bytes")
	}
	if diff := cmp.Diff(s.Read().Pool("a"), restored.Read().Pool("a"), protocmp.Transform()); diff != "" {
		t.Error(diff)
	}
	if owner := restored.Read().NameOwner("default", "www"); owner == nil || owner.Kind != OwnerZone {
		t.Errorf("the name registry was not rebuilt: %v", owner)
	}
	v, c, err := Verify(bytes.NewReader(saved.Bytes()))
	if err != nil || v.GetIndex() != 1 || c.GetId() != "c" {
		t.Errorf("Verify = %v, %v, %v; want index 1 and cluster c", v, c, err)
	}
}

func TestTornSnapshotsAreRefused(t *testing.T) {
	s := filledStore(t)
	var saved bytes.Buffer
	if err := s.Read().Save(&saved); err != nil {
		t.Fatal(err)
	}
	whole := saved.Bytes()
	for n := range len(whole) {
		// To save time, try every length only near both ends.
		if n > 400 && n < len(whole)-50 && n%37 != 0 {
			continue
		}
		if err := New().Restore(bytes.NewReader(whole[:n])); !errors.Is(err, ErrTorn) {
			t.Fatalf("a snapshot cut at %d of %d bytes: %v, want ErrTorn", n, len(whole), err)
		}
	}
	if err := New().Restore(bytes.NewReader(append(slices.Clone(whole), 0))); !errors.Is(err, ErrTorn) {
		t.Errorf("a snapshot with a trailing byte: %v, want ErrTorn", err)
	}
	before := s.Read()
	if err := s.Restore(bytes.NewReader(whole[:len(whole)/2])); err == nil || s.Read() != before {
		t.Errorf("a torn snapshot changed the state: %v", err)
	}
}

func FuzzRestore(f *testing.F) {
	var saved bytes.Buffer
	if err := filledStore(f).Read().Save(&saved); err != nil {
		f.Fatal(err)
	}
	f.Add(saved.Bytes())
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, data []byte) {
		s := New()
		if err := s.Restore(bytes.NewReader(data)); err != nil {
			return
		}
		if err := s.Read().Save(&bytes.Buffer{}); err != nil {
			t.Fatalf("what was restored cannot be saved: %v", err)
		}
	})
}

func TestForksAndAbortsShareNoHistory(t *testing.T) {
	add := func(s *Store, index uint64, reason string) {
		write(t, s, index, func(tx *Tx) { tx.AddEvent(&provisionrv1.Event{Reason: reason}, versionAt(index)) })
	}
	s := New()
	for i := range uint64(3) { // This leaves room in the array.
		add(s, i+1, "a")
	}
	before, fork := s.Read(), s.Fork()
	tx := s.Begin()
	tx.AddEvent(&provisionrv1.Event{Reason: "aborted"}, versionAt(4))
	tx.Abort()
	add(s, 4, "b")
	add(fork, 4, "c")
	for want, snapshot := range map[string]*Snapshot{"[a a a]": before, "[a a a b]": s.Read(), "[a a a c]": fork.Read()} {
		if got := fmt.Sprint(collect(snapshot.Events(0), (*provisionrv1.Event).GetReason)); got != want {
			t.Errorf("events %s, want %s", got, want)
		}
	}
}
