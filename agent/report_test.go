package agent

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/link"
	"github.com/provisionr/provisionr/internal/machine/proofsum"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func proof(machine string, state agentv1.ProofState) *agentv1.Proof {
	return &agentv1.Proof{Assumption: "peer.dns", Machine: machine, State: state}
}

func TestOnlyChangesOfProofsAreReported(t *testing.T) {
	const proven, failed = agentv1.ProofState_PROOF_STATE_PROVEN, agentv1.ProofState_PROOF_STATE_FAILED
	r := newReporter("test", link.NewOutbox().Put, func() time.Duration { return 0 })
	var got []*agentv1.Proof
	r.send = func(report *agentv1.Report) { got = append(got, report.Proofs...) }
	for _, step := range []struct {
		name string
		set  []*agentv1.Proof
		all  bool
		want string // machine:state of each reported proof; 0 is deleted, 1 proven and 2 failed
	}{
		{"first", []*agentv1.Proof{proof("a", failed), proof("b", proven)}, false, "a:2 b:1"},
		{"same", []*agentv1.Proof{proof("a", failed), proof("b", proven)}, false, ""},
		{"changed", []*agentv1.Proof{proof("a", proven), proof("b", proven)}, false, "a:1"},
		{"after a new session", []*agentv1.Proof{proof("a", proven), proof("b", proven)}, false, "a:1 b:1"},
		{"only once", []*agentv1.Proof{proof("a", proven), proof("b", proven)}, false, ""},
		{"asked for", []*agentv1.Proof{proof("a", proven), proof("b", proven)}, true, "a:1 b:1"},
		{"gone", []*agentv1.Proof{proof("a", proven)}, false, "b:0"},
	} {
		got = nil
		if step.name == "after a new session" {
			r.connected()
		}
		r.proven(step.set, step.all, nil)
		var words []string
		for _, p := range got {
			words = append(words, p.Machine+":"+string(rune('0'+p.State)))
		}
		if text := strings.Join(words, " "); text != step.want {
			t.Errorf("%s: %q, want %q", step.name, text, step.want)
		}
	}
}

func TestAReturningAgentRepeatsProofsUnlessTheServersHaveThem(t *testing.T) {
	const proven, failed = agentv1.ProofState_PROOF_STATE_PROVEN, agentv1.ProofState_PROOF_STATE_FAILED
	type proofs = []*agentv1.Proof
	a, b, detailed, no := proof("a", proven), proof("b", failed), proof("b", failed), proof("a", proven)
	detailed.Failure, no.Holds = &agentv1.Failure{Cause: "why"}, new(false)
	for name, c := range map[string]struct {
		own, stored proofs
		repeated    int
	}{
		"all there":       {proofs{a, b}, proofs{b, a}, 0},
		"one lost":        {proofs{a, b}, proofs{a}, 2},
		"an older result": {proofs{a, b}, proofs{a, proof("b", proven)}, 2},
		"details lost":    {proofs{a, detailed}, proofs{a, b}, 2},
		"an answer lost":  {proofs{no}, proofs{a}, 1},
	} {
		sent := 0
		r := newReporter("test", func(report *agentv1.Report) { sent += len(report.Proofs) }, nil)
		r.proven(c.own, false, nil)
		sent = 0
		r.connected()
		r.stored(proofsum.Of(c.stored))
		if r.proven(c.own, false, nil); sent != c.repeated {
			t.Errorf("%s: repeated %d proofs, want %d", name, sent, c.repeated)
		}
	}
}

func TestStatusMessageReportsSlowResourcesSkewAndFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		skew := time.Duration(0)
		r := newReporter("test", link.NewOutbox().Put, func() time.Duration { return skew })
		var messages []string
		r.send = func(report *agentv1.Report) { messages = append(messages, report.Message) }
		state := &desired.State{Hash: []byte("h"), PoolGeneration: 2}
		r.applying("file//quick")
		r.applying("file//slow")
		time.Sleep(time.Minute)
		r.applying("package/all")
		time.Sleep(time.Minute)
		synctest.Wait()
		r.done(converge.Report{Epoch: state, Run: &converge.Run{}})
		r.done(converge.Report{Epoch: state, Run: &converge.Run{}})
		skew = -24 * time.Hour
		r.done(converge.Report{Epoch: state, Run: &converge.Run{}})
		r.done(converge.Report{Epoch: state, Run: &converge.Run{Outcomes: []converge.Outcome{{Resource: "x/y", Err: errors.New("no")}}}})
		want := "changing file /slow|changing package/all||the machine's clock is 24h0m0s behind the servers'|no (x/y)"
		if got := strings.Join(messages, "|"); got != want {
			t.Errorf("messages %q, want %q", got, want)
		}
	})
}

// A progress timer that fired just before the run ended must not overwrite the run's result.
func TestProgressIsNotReportedAfterTheRunEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReporter("test", link.NewOutbox().Put, func() time.Duration { return 0 })
		var last *agentv1.Report
		r.send = func(report *agentv1.Report) { last = report }
		r.applying("package/all")
		r.mu.Lock()
		time.Sleep(slowApplyThreshold) // the timer's function waits for the lock
		r.stopSlowApplyTimer()
		r.put(&agentv1.Report{Converged: true}, nil, nil)
		r.mu.Unlock()
		synctest.Wait()
		if !last.Converged {
			t.Errorf("last report = %v, want it converged", last)
		}
	})
}

func TestMessagesCanBeEncoded(t *testing.T) {
	for name, text := range map[string]string{"cut": strings.Repeat("ö", 600) + strings.Repeat("x…", 600), "odd": "x" + strings.Repeat("ö", 600), "raw": "said \xff"} {
		if _, err := proto.Marshal(&agentv1.Report{Message: clip(text)}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// newRecordingReporter returns a reporter and a message that always equals the last report that it sent.
func newRecordingReporter() (*reporter, *agentv1.Report) {
	r, last := newReporter("test", link.NewOutbox().Put, func() time.Duration { return 0 }), &agentv1.Report{}
	r.send = func(report *agentv1.Report) { proto.Reset(last); proto.Merge(last, report) }
	return r, last
}

func runOf(hash string, o converge.Outcome) converge.Report {
	return converge.Report{Epoch: &desired.State{Hash: []byte(hash)}, Run: &converge.Run{Outcomes: []converge.Outcome{o}}}
}

func TestFailureStaysWhileItsStepIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, last := newRecordingReporter()
		r.done(runOf("h", converge.Outcome{Resource: "service/a", Err: errors.New("no")}))
		r.applying("service/a")
		time.Sleep(time.Minute)
		synctest.Wait()
		if !last.Failed || last.Failure.GetCause() != "no" {
			t.Errorf("got %v, want the failure", last)
		}
	})
}

func TestStartedServicesResetsWithANewStateAndIgnoresRepairs(t *testing.T) {
	r, last := newRecordingReporter()
	for i, c := range []struct {
		hash                 string
		changed, drift, want bool
	}{{"a", true, false, true}, {"a", false, false, true}, {"b", false, false, false}, {"b", true, true, false}} {
		r.done(runOf(c.hash, converge.Outcome{Resource: "service/a", Changed: c.changed, Drift: c.drift}))
		if last.StartedServices != c.want {
			t.Errorf("run %d: got %v, want %v", i, last.StartedServices, c.want)
		}
	}
}

func TestANoticeIsReportedAtOnceAndEverAfter(t *testing.T) {
	r := newReporter("test", link.NewOutbox().Put, func() time.Duration { return 0 })
	var got []int64
	r.send = func(report *agentv1.Report) { got = append(got, report.GetReclaim().GetAt()) }
	r.reclaimed(&agentv1.Reclaim{At: 7})
	r.done(converge.Report{Run: &converge.Run{}})
	if len(got) != 2 || got[0] != 7 || got[1] != 7 {
		t.Errorf("got reports with the times %v, want 7 twice", got)
	}
}
