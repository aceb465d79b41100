package session

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/machine/desired"
)

func wantMessage(hashes ...[]byte) *agentv1.AgentMessage {
	return &agentv1.AgentMessage{Kind: &agentv1.AgentMessage_Want{Want: &agentv1.Want{Hashes: hashes}}}
}

func reportMessage(r *agentv1.Report) *agentv1.AgentMessage {
	return &agentv1.AgentMessage{Kind: &agentv1.AgentMessage_Report{Report: r}}
}

func isAck(m *agentv1.ServerMessage) bool { return m.GetReportAck() != nil }

func TestDesiredStateIsPushed(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	d := a.receiveDesired()
	if got := new(desired.Compiler).Hash(m.log.store.Read(), a.id); got != fmt.Sprintf("%x", d.GetHash()) {
		t.Errorf("pushed %x, compiled %s", d.GetHash(), got)
	}
	bodies := map[string][]byte{}
	for _, ref := range d.GetComponents() {
		a.send(wantMessage(ref.GetHash()))
		c := a.receive(func(m *agentv1.ServerMessage) bool { return m.GetComponent() != nil }).GetComponent()
		if string(c.GetHash()) != string(ref.GetHash()) {
			t.Fatalf("component %x, wanted %x", c.GetHash(), ref.GetHash())
		}
		bodies[ref.GetName()] = c.GetBody()
	}
	var own agentv1.MachineComponent
	if err := proto.Unmarshal(bodies["machine"], &own); err != nil || own.GetFqdn() != "zk-1.p.internal" {
		t.Errorf("machine %v, error %v", &own, err)
	}
	m.log.mustCommit(t, apply(poolObject("zk", &provisionrv1.PoolSpec{
		Size: 3, Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"}, Variables: map[string]string{"a": "b"},
	})))
	if next := a.receiveDesired(); string(next.GetHash()) == string(d.GetHash()) || next.GetPoolGeneration() != d.GetPoolGeneration()+1 {
		t.Errorf("after a change: %v, want a new hash and the next generation", next)
	}
}

// Changes to an unrelated pool are not sent to a machine. A new peer changes only its member list.
func TestOnlyChangesArePushed(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	first := a.receiveDesired()
	m.log.mustCommit(t, apply(poolObject("other",
		&provisionrv1.PoolSpec{Size: 1, Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"}})))
	m.log.launch(t, "other", 1)
	m.log.launch(t, "zk", 2)
	second := a.receiveDesired()
	names := func(d *agentv1.Desired) (out []string) {
		for _, ref := range d.GetComponents() {
			out = append(out, fmt.Sprintf("%s=%x", ref.GetName(), ref.GetHash()[:4]))
		}
		return out
	}
	before, after := names(first), names(second)
	changed := slices.DeleteFunc(slices.Clone(after), func(s string) bool { return slices.Contains(before, s) })
	if len(changed) != 1 || !strings.HasPrefix(changed[0], "members/zk/0=") {
		t.Errorf("changed %v, before %v, after %v", changed, before, after)
	}
}

// A report is acknowledged and stored as the agent's status, its proofs, and events for drift and failures.
func TestReports(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	a.send(reportMessage(&agentv1.Report{
		Sequence: 7, DesiredHash: []byte{1, 2}, PoolGeneration: 1, Converged: true,
		Proofs: []*agentv1.Proof{{Assumption: "dns.forward", Machine: a.id, State: agentv1.ProofState_PROOF_STATE_FAILED, Expected: "x", Found: "y"}},
		Changes: []*agentv1.ResourceChange{
			{Resource: "file//etc/motd", Diff: "-a +b", Drift: true},
			{Resource: "package/x", Error: "no such package"},
			{Resource: "file//etc/first", Diff: "new"},
		},
	}))
	if ack := a.receive(isAck).GetReportAck(); ack.GetSequence() != 7 {
		t.Errorf("ack of %d, want 7", ack.GetSequence())
	}
	s := m.log.store.Read()
	status := s.Machine(a.id).GetStatus().GetAgent()
	if !status.GetConverged() || status.GetDesiredHash() != "0102" || status.GetVersion() != "1.0" || status.GetBootId() != "boot-1" {
		t.Errorf("status %v, want the values from the report and the hello", status)
	}
	if p := s.Proof(a.id, "dns.forward", a.id); p.GetState() != provisionrv1.ProofState_PROOF_STATE_FAILED || p.GetDesiredHash() != "0102" {
		t.Errorf("proof %v, want a failed proof for hash 0102", p)
	}
	got := eventReasons(s)
	if !slices.Contains(got, "DriftRepaired") || !slices.Contains(got, "ResourceFailed") {
		t.Errorf("events %v, want DriftRepaired and ResourceFailed", got)
	}
}

// When an agent floods the server with reports, its last report is still committed, but events above the rate limit are dropped.
func TestReportsAreRateLimited(t *testing.T) {
	m := startServer(t, nil)
	m.eventLimit, m.reportLimit = newRateLimit(time.Hour, 3), newRateLimit(100*time.Millisecond, 2)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	for i := range uint64(20) {
		a.send(reportMessage(&agentv1.Report{Sequence: i + 1, Changes: []*agentv1.ResourceChange{{Resource: "file//a", Drift: true}}}))
	}
	a.receive(func(m *agentv1.ServerMessage) bool { return m.GetReportAck().GetSequence() == 20 })
	events := 0
	for e := range m.log.store.Read().Events(0) {
		if e.GetReason() == "DriftRepaired" {
			events++
		}
	}
	if events != 3 {
		t.Errorf("%d events, want 3", events)
	}
}

// A report that cannot be committed is retried, merged with the reports that have arrived since.
func TestReportsAreNotLost(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	m.log.failReports(errs.New(errs.Unavailable, "no leader"))
	proof := func(name string) []*agentv1.Proof {
		return []*agentv1.Proof{{Assumption: name, Machine: a.id, State: agentv1.ProofState_PROOF_STATE_PROVEN}}
	}
	a.send(reportMessage(&agentv1.Report{Sequence: 1, Proofs: proof("one")}))
	a.send(reportMessage(&agentv1.Report{Sequence: 2, Converged: true, Proofs: proof("two")}))
	deadline := time.Now().Add(waitTimeout)
	for !strings.Contains(m.logs.String(), "cannot commit reports") {
		if time.Now().After(deadline) {
			t.Fatal("the failure is not logged")
		}
		<-time.After(time.Millisecond)
	}
	m.log.failReports(nil)
	for ack := uint64(0); ack != 2; {
		ack = a.receive(isAck).GetReportAck().GetSequence()
	}
	s := m.log.store.Read()
	if s.Proof(a.id, "one", a.id) == nil || s.Proof(a.id, "two", a.id) == nil || !s.Machine(a.id).GetStatus().GetAgent().GetConverged() {
		t.Errorf("machine %v, want it converged with both proofs stored", s.Machine(a.id).GetStatus())
	}
}

func TestNewerSessionReplacesOlder(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	changed := m.Changed()
	a.mustConnect(m)
	<-changed
	revision, ids := m.Sessions()
	if !slices.Equal(ids, []string{a.id}) || revision == 0 {
		t.Errorf("sessions %v at %d", ids, revision)
	}
	older := *a
	if _, err := a.connect(m, "127.0.0.1", "boot-2"); err != nil { // It rebooted.
		t.Fatal(err)
	}
	if err := older.waitForEnd(); !errs.Is(err, errs.Conflict) {
		t.Errorf("the older session ended with %v, want Conflict", err)
	}
	if next, ids := m.Sessions(); !slices.Equal(ids, []string{a.id}) || next <= revision {
		t.Errorf("sessions %v at %d after %d", ids, next, revision)
	}
	a.receiveDesired()
}

func TestExec(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	var got []string
	done := make(chan error, 1)
	go func() {
		done <- m.Exec(t.Context(), a.id, "zk-1", &provisionrv1.ExecRequest{Command: []string{"echo", "hi"}, Stdin: []byte("in")}, func(r *provisionrv1.ExecResponse) error {
			got = append(got, fmt.Sprintf("%s %s%s%d", r.GetMachine(), r.GetStdout(), r.GetStderr(), r.GetExit()))
			return nil
		})
	}()
	order := a.receive(func(m *agentv1.ServerMessage) bool { return m.GetExec() != nil }).GetExec()
	if !slices.Equal(order.GetCommand(), []string{"echo", "hi"}) || string(order.GetStdin()) != "in" {
		t.Errorf("order %v, want the command and its input", order)
	}
	say := func(out *agentv1.ExecOutput) {
		out.Id = order.GetId()
		a.send(&agentv1.AgentMessage{Kind: &agentv1.AgentMessage_ExecOutput{ExecOutput: out}})
	}
	say(&agentv1.ExecOutput{Event: &agentv1.ExecOutput_Stdout{Stdout: []byte("out")}})
	say(&agentv1.ExecOutput{Event: &agentv1.ExecOutput_Stderr{Stderr: []byte("err")}})
	say(&agentv1.ExecOutput{Event: &agentv1.ExecOutput_Exit{Exit: 3}})
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if wanted := []string{"zk-1 out0", "zk-1 err0", "zk-1 3"}; !slices.Equal(got, wanted) {
		t.Errorf("%q, want %q", got, wanted)
	}
}

func TestExecEnds(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	ignore := func(*provisionrv1.ExecResponse) error { return nil }
	req := &provisionrv1.ExecRequest{Command: []string{"sleep"}}
	if err := m.Exec(t.Context(), a.id, "zk-1", req, ignore); !errs.Is(err, errs.NotFound) {
		t.Errorf("without a session: %v, want NotFound", err)
	}
	if err := m.Verify(t.Context(), a.id); !errs.Is(err, errs.NotFound) {
		t.Errorf("verify without a session: %v, want NotFound", err)
	}
	a.mustConnect(m)
	isExec := func(m *agentv1.ServerMessage) bool { return m.GetExec() != nil }
	run := func(ctx context.Context) chan error {
		done := make(chan error, 1)
		go func() { done <- m.Exec(ctx, a.id, "zk-1", req, ignore) }()
		return done
	}
	t.Run("caller gives up", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		done := run(ctx)
		id := a.receive(isExec).GetExec().GetId()
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("error %v, want context.Canceled", err)
		}
		a.receive(func(m *agentv1.ServerMessage) bool { return m.GetExecCancel().GetId() == id })
	})
	t.Run("session ends", func(t *testing.T) {
		done := run(t.Context())
		a.receive(isExec)
		if err := a.stream.CloseSend(); err != nil {
			t.Fatal(err)
		}
		if err := <-done; !errs.Is(err, errs.Unavailable) {
			t.Errorf("error %v, want Unavailable", err)
		}
	})
}

func TestVerify(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	done := make(chan error, 1)
	go func() { done <- m.Verify(t.Context(), a.id) }()
	id := a.receive(func(m *agentv1.ServerMessage) bool { return m.GetVerify() != nil }).GetVerify().GetId()
	a.send(&agentv1.AgentMessage{Kind: &agentv1.AgentMessage_VerifyDone{VerifyDone: &agentv1.VerifyDone{Id: id}}})
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// An agent that stops reading loses its session, and the calls that wait for it fail.
func TestSlowConsumer(t *testing.T) {
	m := startServer(t, func(c *Config) { c.SendTimeout = 100 * time.Millisecond })
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	changed := m.Changed()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	// Nobody reads at the agent: the first message fills the windows, the second waits.
	done := make(chan error, 2)
	for range 2 {
		go func() {
			done <- m.Exec(ctx, a.id, "zk-1", &provisionrv1.ExecRequest{Command: []string{"cat"}, Stdin: make([]byte, 1<<20)}, func(*provisionrv1.ExecResponse) error { return nil })
		}()
	}
	for range 2 {
		if err := <-done; !errs.Is(err, errs.Unavailable) {
			t.Fatalf("error %v, want Unavailable", err)
		}
	}
	<-changed
	if err := a.waitForEnd(); err == nil {
		t.Error("the session goes on")
	}
}

func TestOutboxIsBounded(t *testing.T) {
	o := newOutbox(nil)
	for range maxQueued + 1 {
		o.add(&agentv1.ServerMessage{})
	}
	if _, err := o.next(); !errs.Is(err, errs.Exhausted) {
		t.Errorf("messages: %v, want Exhausted", err)
	}
	o = newOutbox(nil)
	o.want(&agentv1.Want{Hashes: make([][]byte, maxWanted)})
	o.want(&agentv1.Want{Hashes: make([][]byte, 1)})
	if _, err := o.next(); !errs.Is(err, errs.Exhausted) {
		t.Errorf("components: %v, want Exhausted", err)
	}
}

func TestTrustIsPushed(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	a.receiveDesired()
	s2 := &provisionrv1.Member{Metadata: named("s2"), FeatureLevel: fsm.Level, AgentAddress: "192.0.2.2:7444"}
	m.log.mustCommit(t, putMember(s2))
	trust := a.receive(func(m *agentv1.ServerMessage) bool { return m.GetTrust() != nil }).GetTrust()
	if !slices.Equal(trust.GetEndpoints(), []string{"10.88.0.1:7444", "192.0.2.2:7444"}) {
		t.Errorf("endpoints %v, want those of both servers", trust.GetEndpoints())
	}
}

// A server syncs with the leader only if its own copy of a machine's record is not sufficient.
func TestLaggingMember(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	before := m.log.syncs
	a.mustConnect(m)
	if m.log.syncs != before {
		t.Error("asked the leader without need")
	}
	if _, err := m.lookUpMachine(t.Context(), a.id, func(*provisionrv1.Machine) bool { return false }); err != nil || m.log.syncs != before+1 {
		t.Errorf("error %v, %d syncs, want no error and 1 sync", err, m.log.syncs-before)
	}
}

func TestDeletionEndsTheSession(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	a.receiveDesired()
	m.log.setPhase(t, a.id, provisionrv1.Phase_PHASE_TERMINATING)
	if err := a.waitForEnd(); !errs.Is(err, errs.Denied) {
		t.Errorf("error %v, want Denied", err)
	}
}

func TestAnIdleSessionHasTwoGoroutines(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	a.receiveDesired()
	stacks, got := make([]byte, 1<<20), 0
	// The goroutine that sent the state may not have ended yet.
	for began := time.Now(); got != 2 && time.Since(began) < waitTimeout; runtime.Gosched() {
		got = 0
		for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
			if strings.Contains(stack, "(*Hub).serve") {
				got++
			}
		}
	}
	if got != 2 {
		t.Errorf("got %d goroutines, want the handler and the receiver", got)
	}
}

// A status with invalid UTF-8 cannot be encoded, so none of the session's reports would be committed.
func TestLongBootIDIsCutBetweenCharacters(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	head := strings.Repeat("a", maxBoot-1)
	if _, err := a.connect(m, "127.0.0.1", head+"é"); err != nil {
		t.Fatal(err)
	}
	if got := m.find(a.id).boot; got != head {
		t.Errorf("boot id %q, want %q", got, head)
	}
}
