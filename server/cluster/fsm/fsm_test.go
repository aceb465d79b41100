package fsm

import (
	"bytes"
	"log/slog"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// In each case, the second command claims a DNS name or address range that is taken. It must be refused and change no pool.
func TestNamesHaveOneOwner(t *testing.T) {
	for name, test := range map[string]struct {
		first, second *raftlogv1.Command
	}{
		"alias of two pools":      {put(pool("a", 1, "web")), put(pool("b", 1, "web"))},
		"pool named as an alias":  {put(pool("a", 1, "b")), put(pool("b", 1))},
		"pool named as a machine": {put(pool("a", 2)), put(pool("a-2", 1))},
		"machine named as a pool": {put(pool("a-2", 1)), put(pool("a", 2))},
		"record named as a pool":  {put(pool("a", 1)), put(zone("default", "provisionr.internal", "a"))},
		"machine named as record": {put(zone("default", "provisionr.internal", "a-3")), put(pool("a", 3))},
		"two records":             {put(pool("a", 1)), put(zone("other", "example.org", "x", "x"))},
		"two zones of one domain": {put(pool("a", 1)), put(zone("other", "provisionr.internal"))},
		"overlapping networks":    {put(pool("a", 1)), put(network("other", "10.88.0.0/16"))},
		"in one request":          {put(pool("z", 1)), put(pool("a", 1, "x"), pool("b", 1, "x"))},
		"scaled into a name":      {put(pool("a", 1), pool("a-2", 1)), scale("a", 2)},
	} {
		t.Run(name, func(t *testing.T) {
			w := newCluster(t)
			w.mustApply(test.first)
			before := w.store.Read()
			r := w.apply(test.second)
			if r[0].Err == nil || (r[0].Err.Kind != errs.Conflict && r[0].Err.Kind != errs.Invalid) {
				t.Fatalf("result %v, want a refusal", r[0].Err)
			}
			after := w.store.Read()
			for p := range after.Pools() {
				if !proto.Equal(p, before.Pool(p.GetMetadata().GetName())) {
					t.Errorf("the refused request left %v", p)
				}
			}
		})
	}
}

// Pool b can take the aliases web and a-2 once pool a has dropped its alias and its second machine. Deleting b frees both again.
func TestNamesAreFreedWithTheirOwner(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("a", 2, "web")))
	w.mustApply(put(pool("a", 1)))
	w.mustApply(put(pool("b", 1, "web", "a-2")))
	w.mustApply(remove("pools", "b"))
	w.mustApply(put(pool("web", 1), pool("a", 2)))
}

// Safeguard: An object that is in use cannot be deleted, nor can the last admin.
func TestReferences(t *testing.T) {
	w := newCluster(t)
	p := pool("a", 1)
	p.GetPool().Spec.Provider = "nosuch"
	w.mustRefuse(errs.Invalid, put(p))
	p.GetPool().Spec.Provider, p.GetPool().Spec.Zone = "", "nosuch"
	w.mustRefuse(errs.Invalid, put(p))
	p.GetPool().Spec.Zone, p.GetPool().Spec.Network = "", "nosuch"
	w.mustRefuse(errs.Invalid, put(p))
	// Objects of one request may name each other in any order.
	p.GetPool().Spec.Zone, p.GetPool().Spec.Network = "mine", ""
	w.mustApply(put(p, zone("mine", "example.org")))
	w.mustRefuse(errs.Conflict, remove("zones", "mine"))
	w.mustRefuse(errs.Conflict, remove("networks", "local"))
	w.mustRefuse(errs.Conflict, remove("providers", "local"))
	w.mustRefuse(errs.Conflict, remove("zones", "default"))
	w.mustApply(remove("pools", "a"))
	w.mustApply(remove("zones", "mine"))
	w.mustRefuse(errs.NotFound, remove("zones", "mine"))
	w.mustRefuse(errs.Invalid, remove("slots", "a-1"))
	w.mustRefuse(errs.Conflict, remove("users", "admin"))
	w.mustRefuse(errs.Conflict, put(user("admin", provisionrv1.Role_ROLE_VIEWER)))
}

func TestGenerationAndPrecondition(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("a", 1)))
	first := w.store.Read().Pool("a")
	w.mustApply(put(pool("a", 1)))
	if again := w.store.Read().Pool("a"); !proto.Equal(first, again) {
		t.Errorf("applying the same changed %v to %v", first, again)
	}
	labelled := pool("a", 1)
	labelled.GetPool().Metadata.Labels = map[string]string{"x": "y"}
	w.mustApply(put(labelled))
	if m := w.store.Read().Pool("a").GetMetadata(); m.GetGeneration() != 1 || proto.Equal(m.GetVersion(), first.GetMetadata().GetVersion()) {
		t.Errorf("metadata after adding a label = %v, want generation 1 and a new version", m)
	}
	w.mustApply(scale("a", 2))
	if g := w.store.Read().Pool("a").GetMetadata().GetGeneration(); g != 2 {
		t.Errorf("generation %d after a change of spec, want 2", g)
	}
	stale := pool("a", 3)
	stale.GetPool().Metadata.Version = first.GetMetadata().GetVersion()
	w.mustRefuse(errs.Conflict, put(stale))
}

func TestLifeOfAMachine(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("zk", 1)))
	// A machine is created only for the current generation, in a free slot, with a new ID.
	w.mustRefuse(errs.Conflict, create("m-a", "zk", 1, 7)) // generation 7
	w.mustRefuse(errs.Conflict, create("m-a", "zk", 2, 1)) // slot 2
	w.mustApply(create("m-a", "zk", 1, 1))
	w.mustRefuse(errs.Exists, create("m-a", "zk", 1, 1))
	w.mustRefuse(errs.Conflict, create("m-b", "zk", 1, 1))
	m := w.store.Read().MachineNamed("zk-1.provisionr.internal")
	if m.GetMetadata().GetName() != "m-a" || m.GetStatus().GetAddress() != "10.88.0.2" {
		t.Fatalf("machine = %v, want m-a at 10.88.0.2", m)
	}
	// Launch attempts and phases must come in order. Repeating a launch or a key binding is harmless.
	w.mustRefuse(errs.Conflict, toPhase("m-a", booting, pending))
	w.mustRefuse(errs.Conflict, launch("m-a", 2))
	w.mustApply(launch("m-a", 1))
	w.mustApply(launch("m-a", 1))
	w.mustRefuse(errs.Denied, bind("m-a", 2, "k1"))
	w.mustApply(bind("m-a", 1, "k1"))
	w.mustApply(bind("m-a", 1, "k1"))
	w.mustRefuse(errs.Conflict, toPhase("m-a", booting, pending))
	w.mustApply(toPhase("m-a", booting, launching))
	w.mustApply(toPhase("m-a", ready, booting, joining, converging))
	w.mustRefuse(errs.Conflict, toPhase("m-a", booting, ready))
	w.mustRefuse(errs.Conflict, toPhase("m-a", gone, ready))
	// Deletion first only marks the machine and the pool. Their names and address are freed once the machine is gone.
	w.mustApply(remove("machines", "zk-1"))
	w.mustApply(remove("machines", "m-a"))
	if w.store.Read().Machine("m-a").GetMetadata().GetDeleted() == nil {
		t.Error("no tombstone")
	}
	w.mustApply(remove("pools", "zk"))
	w.mustRefuse(errs.Conflict, put(pool("zk", 1)))
	w.mustRefuse(errs.Conflict, scale("zk", 5))
	zoneBefore := w.store.Read().Cluster().GetZoneIndex()
	w.terminate("m-a", ready)
	s := w.store.Read()
	if s.Pool("zk") != nil || s.Slot("zk-1") != nil || s.Claim("local", "10.88.0.2").GetMachine() != "" || s.Cluster().GetZoneIndex() <= zoneBefore {
		t.Errorf("pool %v, slot %v, claim %v; want all freed and DNS updated", s.Pool("zk"), s.Slot("zk-1"), s.Claim("local", "10.88.0.2"))
	}
	w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_ForgetMachine{ForgetMachine: &raftlogv1.ForgetMachine{Id: "m-a"}}})
	if w.store.Read().Machine("m-a") != nil {
		t.Error("a forgotten machine is there")
	}
}

func TestAddressesAreReusedAsLateAsPossible(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("a", 10)))
	var got []string
	next := func(id string, index uint32) {
		w.addReadyMachine(id, "a", index)
		got = append(got, w.store.Read().Machine(id).GetStatus().GetAddress())
	}
	for i, id := range []string{"m-1", "m-2", "m-3"} {
		next(id, uint32(i+1))
	}
	w.terminate("m-3", ready)
	w.terminate("m-1", ready)
	for i, id := range []string{"m-4", "m-5", "m-6", "m-7"} {
		next(id, uint32(i+4))
	}
	// The five addresses of the /29 are each used once. Then the freed ones are reused, in the order in which they were freed.
	want := []string{"10.88.0.2", "10.88.0.3", "10.88.0.4", "10.88.0.5", "10.88.0.6", "10.88.0.4", "10.88.0.2"}
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("addresses %v, want %v", got, want)
			break
		}
	}
	// The network is full. It cannot shrink, but enlarging it makes room.
	w.mustRefuse(errs.Exhausted, create("m-8", "a", 9, 1))
	w.mustRefuse(errs.Conflict, put(network("local", "10.88.0.0/30")))
	w.mustApply(put(network("local", "10.88.0.0/24")))
	w.mustApply(create("m-8", "a", 9, 2-1))
}

// A second agent key for the same machine suggests a clone or a leaked token. It quarantines the machine, which locks out both keys.
func TestSecondKeyQuarantines(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("a", 1)))
	w.mustApply(create("m-1", "a", 1, 1))
	w.mustApply(launch("m-1", 1))
	w.mustApply(bind("m-1", 1, "k1"))
	w.mustRefuse(errs.Denied, bind("m-1", 1, "k2"))
	if w.store.Read().Machine("m-1").GetStatus().GetQuarantined() == "" {
		t.Error("not quarantined")
	}
	w.mustRefuse(errs.Denied, bind("m-1", 1, "k1"))
	w.mustRefuse(errs.Denied, bind("m-9", 1, "k1"))
}

func TestRepeatedRequestHasItsFirstResult(t *testing.T) {
	w := newCluster(t)
	request := func(id string, c *raftlogv1.Command) *raftlogv1.Request {
		return &raftlogv1.Request{Id: id, Command: c}
	}
	first := w.applyEntry(&raftlogv1.Entry{Requests: []*raftlogv1.Request{
		request("x", put(pool("a", 1))), request("x", put(pool("a", 1))), request("bad", scale("nosuch", 1))}})
	again := w.applyEntry(&raftlogv1.Entry{Requests: []*raftlogv1.Request{request("x", scale("a", 9)), request("bad", put(pool("nosuch", 1)))}})
	if !proto.Equal(first[0].Version, first[1].Version) || !proto.Equal(first[0].Version, again[0].Version) || again[0].Err != nil {
		t.Errorf("repetition within an entry %v, later %v, first %v; want the same result", first[1], again[0], first[0])
	}
	if again[1].Err == nil || again[1].Err.Kind != errs.NotFound || again[1].Err.Message != first[2].Err.Message {
		t.Errorf("repetition of a refusal: %v, want the first error, %v", again[1].Err, first[2].Err)
	}
	if got := w.store.Read().Version().GetIndex(); got != w.index {
		t.Errorf("version %d after an entry of repetitions, want %d", got, w.index)
	}
}

func TestUnsupportedEntryStopsTheFSM(t *testing.T) {
	known, err := proto.Marshal(&raftlogv1.Entry{Requests: []*raftlogv1.Request{{Command: scale("a", 1)}}})
	if err != nil {
		t.Fatal(err)
	}
	for name, entry := range map[string][]byte{
		"garbage": {0xff, 0xff, 0xff},
		// Field 1000 of Command: a command of the future.
		"unknown command": {0x0a, 0x06, 0x2a, 0x04, 0xc2, 0x3e, 0x01, 0x00},
		"feature level":   {0x0a, 0x02, 0x20, 0x63},
	} {
		t.Run(name, func(t *testing.T) {
			w := newCluster(t)
			if r := w.fsm.Apply(2, entry); r != nil || w.fatal == nil || errs.HintOf(w.fatal) == "" {
				t.Fatalf("results %v, fatal %v; want no results and a fatal error with a hint", r, w.fatal)
			}
			if r := w.fsm.Apply(3, known); r != nil {
				t.Error("a stopped FSM goes on")
			}
			if _, err := w.fsm.Snapshot(); err == nil {
				t.Error("a stopped FSM gives a snapshot")
			}
		})
	}
	w := newCluster(t)
	w.mustRefuse(errs.Invalid, &raftlogv1.Command{})
	w.mustRefuse(errs.Invalid, nil)
	if w.fatal != nil {
		t.Errorf("an empty command stops: %v", w.fatal)
	}
	other := New(state.New(), 0, slog.New(slog.DiscardHandler))
	if err := other.Restore(bytes.NewReader(w.snapshot())); !errs.Is(err, errs.Unsupported) {
		t.Errorf("a snapshot of a newer level: %v, want Unsupported", err)
	}
}

// The proofs and events in an agent's report are attributed to the reporting machine, whatever the report claims. Its proofs are
// deleted with it.
func TestReports(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("a", 2)))
	w.addReadyMachine("m-1", "a", 1)
	w.addReadyMachine("m-2", "a", 2)
	report := func(state provisionrv1.ProofState) *raftlogv1.Command {
		return &raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: &raftlogv1.ReportMachine{
			Id: "m-1", Agent: &provisionrv1.AgentStatus{PoolGeneration: 1, Converged: true},
			Proofs: []*provisionrv1.Proof{{Machine: "m-2", Assumption: "dns.forward", Observer: "m-9", State: state}, {Machine: "m-7", Assumption: "x", State: state}},
			Events: []*provisionrv1.Event{{Reason: "Drift", Machine: "m-2"}, {Reason: "Drift"}},
		}}}
	}
	w.mustApply(report(provisionrv1.ProofState_PROOF_STATE_PROVEN))
	p := w.store.Read().Proof("m-2", "dns.forward", "m-1")
	if p == nil {
		t.Fatal("want a proof about m-2 with the reporter m-1 as its observer")
	}
	w.mustApply(report(provisionrv1.ProofState_PROOF_STATE_PROVEN))
	if again := w.store.Read().Proof("m-2", "dns.forward", "m-1"); !proto.Equal(p.GetAt(), again.GetAt()) {
		t.Error("an unchanged proof has a new time")
	}
	w.mustApply(report(provisionrv1.ProofState_PROOF_STATE_FAILED))
	var reasons []string
	seen := map[string]bool{}
	for e := range w.store.Read().Events(0) {
		reasons = append(reasons, e.GetReason())
		v := e.GetVersion().String()
		if seen[v] {
			t.Errorf("two events have the version %s", v)
		}
		seen[v] = true
		if e.GetReason() == "Drift" && e.GetMachine() != "m-1" {
			t.Errorf("an event about %s reported by m-1", e.GetMachine())
		}
	}
	if got := reasons[len(reasons)-3]; got != "ProofFailed" {
		t.Errorf("events %v, want ProofFailed before the drift", reasons)
	}
	w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_SetPhase{SetPhase: &raftlogv1.SetPhase{
		Id: "m-1", From: []provisionrv1.Phase{ready}, To: ready, ProvenGeneration: 1,
	}}})
	if s := poolview.Of(w.store.Read(), w.store.Read().Pool("a")).Status(); s.GetReady() != 1 || s.GetState() != poolview.StateProgressing {
		t.Errorf("status = %v, want a progressing pool with one ready machine", s)
	}
	w.terminate("m-1", ready)
	if w.store.Read().Proof("m-2", "dns.forward", "m-1") != nil {
		t.Error("the proof of a machine that is gone is there")
	}
}

// A join token needs the right secret, admits only one server, and expires.
func TestJoinTokens(t *testing.T) {
	w := newCluster(t)
	secret := bytes.Repeat([]byte{1}, 32)
	w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_PutJoinToken{PutJoinToken: &raftlogv1.PutJoinToken{Token: &raftlogv1.JoinToken{
		Id: "t1", SecretSha256: secret, Expires: timestamppb.New(start.Add(10e9))}}}})
	use := func(member string, secret []byte) *raftlogv1.Command {
		return &raftlogv1.Command{Kind: &raftlogv1.Command_UseJoinToken{UseJoinToken: &raftlogv1.UseJoinToken{Id: "t1", SecretSha256: secret, Member: member}}}
	}
	w.mustRefuse(errs.Denied, use("s2", secret[1:]))
	w.mustApply(use("s2", secret))
	w.mustApply(use("s2", secret))
	w.mustRefuse(errs.Denied, use("s3", secret))
	// Each entry advances the clock by a second.
	for range 10 {
		w.apply()
	}
	w.mustRefuse(errs.Denied, use("s2", secret))
}

// The incarnation (the epoch that a restore raises) and the feature level only go up. A server below the cluster's level cannot join. A
// cluster is initialised exactly once, before any object is applied.
func TestIncarnationAndLevels(t *testing.T) {
	w := newCluster(t)
	begin := &raftlogv1.Command{Kind: &raftlogv1.Command_BeginIncarnation{BeginIncarnation: &raftlogv1.BeginIncarnation{Incarnation: 2, SerialBase: 77}}}
	r := w.apply(begin)
	if r[0].Err != nil || r[0].Version.GetIncarnation() != 2 {
		t.Fatalf("result = %v, want success in incarnation 2", r)
	}
	w.mustRefuse(errs.Conflict, begin)
	w.mustRefuse(errs.Conflict, &raftlogv1.Command{Kind: &raftlogv1.Command_SetFeatureLevel{SetFeatureLevel: &raftlogv1.SetFeatureLevel{}}})
	w.mustRefuse(errs.Unsupported, &raftlogv1.Command{Kind: &raftlogv1.Command_PutMember{PutMember: &raftlogv1.PutMember{
		Member: &provisionrv1.Member{Metadata: &provisionrv1.Metadata{Name: "old"}}}}})
	w.mustRefuse(errs.Exists, initCommand())
	fresh := newFixture(t)
	fresh.mustRefuse(errs.Conflict, put(pool("a", 1)))
}

func TestPhaseOrder(t *testing.T) {
	for _, test := range []struct {
		from, to provisionrv1.Phase
		attempts uint32
		want     bool
	}{
		{pending, launching, 0, false}, {pending, booting, 0, false}, {pending, terminating, 0, true}, {pending, gone, 0, true},
		{launching, joining, 1, true}, {joining, booting, 1, false}, {converging, ready, 1, true}, {ready, degraded, 1, true},
		{degraded, ready, 1, true}, {unreachable, ready, 1, true}, {ready, joining, 1, false}, {booting, failed, 1, true},
		{failed, ready, 1, false}, {failed, terminating, 1, true}, {failed, gone, 1, false}, {draining, ready, 1, false},
		{draining, terminating, 1, true}, {terminating, draining, 1, false}, {terminating, terminating, 1, true},
		{terminating, gone, 1, true}, {gone, gone, 1, false}, {gone, pending, 1, false}, {ready, 0, 1, false}, {ready, 99, 1, false},
	} {
		if got := rules.MayMove(test.from, test.to, test.attempts); got != test.want {
			t.Errorf("from %s to %s after %d attempts: %v, want %v", test.from, test.to, test.attempts, got, test.want)
		}
	}
}
