package planner_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/provider"
)

// sceneWithRemovedOwner is a scene whose provider runs on a server that was removed.
func sceneWithRemovedOwner(phase provisionrv1.Phase, change func(*provisionrv1.Machine)) *scene {
	s := newScene(1, nil).machine(1, phase, change).silent(1, epoch)
	s.tx.Put(&provisionrv1.Provider{
		Metadata: &provisionrv1.Metadata{Name: "local"},
		Spec:     &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Local{Local: &provisionrv1.LocalProvider{Owner: "s3"}}},
	})
	s.view.Listings["local"] = planner.Listing{}
	return s
}

// If a provider stays unreachable, its machines' status is updated once with the cause and advice for the operator.
func TestUnreachableProviderShowsInStatus(t *testing.T) {
	const advice = "; waiting: provider local cannot be reached: only server s3 could reach it, which is no longer a member; " +
		"if it is gone for good, `provisionr provider lost local` gives its machines up"
	why := func(reason string) func(*provisionrv1.Machine) {
		return func(m *provisionrv1.Machine) { m.Status.Reason = reason }
	}
	now := epoch.Add(10 * time.Minute)
	for name, tt := range map[string]struct {
		phase  provisionrv1.Phase
		reason string
		want   []string
	}{
		"silent":         {provisionrv1.Phase_PHASE_UNREACHABLE, "the agent is silent", []string{"move m-web-1 to unreachable: the agent is silent" + advice}},
		"on its way out": {provisionrv1.Phase_PHASE_TERMINATING, "the pool was deleted", []string{"move m-web-1 to terminating: the pool was deleted" + advice}},
		"not launched": {provisionrv1.Phase_PHASE_PENDING, "recorded", []string{
			"move m-web-1 to pending: waiting: provider local runs on server s3, which is no longer a member: apply it with another owner, or move the pool to another provider",
		}},
	} {
		if got := sceneWithRemovedOwner(tt.phase, why(tt.reason)).plan(t, now); !slices.Equal(got, tt.want) {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
	told := why("the agent is silent" + advice)
	diagnosis := sceneWithRemovedOwner(provisionrv1.Phase_PHASE_UNREACHABLE, told).status(t, now)
	if got := sceneWithRemovedOwner(provisionrv1.Phase_PHASE_UNREACHABLE, func(m *provisionrv1.Machine) {
		told(m)
		m.Status.Failure, m.Status.Deadline, m.Status.Repair = diagnosis.GetFailure(), diagnosis.GetDeadline(), diagnosis.GetRepair()
	}).plan(t, now); got != nil {
		t.Errorf("once the status is stored: got %q, want no actions", got)
	}
	s := newScene(1, nil).machine(1, provisionrv1.Phase_PHASE_UNREACHABLE, why("the agent is silent")).silent(1, epoch)
	s.view.Listings["local"] = planner.Listing{}
	s.view.ListFailures = map[string]planner.Unanswered{"local": {Since: epoch, Why: "connection refused"}}
	if got := s.plan(t, epoch.Add(time.Minute)); strings.Contains(strings.Join(got, "\n"), "no answer") {
		t.Errorf("after a minute without an answer: got %q, want no mention of it yet", got)
	}
	if got := s.plan(t, now); len(got) != 1 || !strings.Contains(got[0], "no answer since 2026-01-01T00:00:00Z: connection refused") {
		t.Errorf("after ten minutes: got %q, want the error in the status", got)
	}
}

// A machine that was declared lost is deleted as soon as its provider lists it again. Its record is kept until it is known to be gone.
func TestLostMachineReturns(t *testing.T) {
	lost := func(m *provisionrv1.Machine) {
		m.Status.Lost, m.Status.Since = true, timestamppb.New(epoch.Add(-24*time.Hour))
	}
	s := newScene(0, nil).machine(1, provisionrv1.Phase_PHASE_GONE, lost)
	s.tx.Put(&provisionrv1.Provider{Metadata: &provisionrv1.Metadata{Name: "local"}})
	known := s.view.Listings["local"]
	s.view.Listings["local"] = planner.Listing{}
	if got := s.plan(t, epoch); got != nil {
		t.Errorf("while its provider does not answer: got %q, want no actions", got)
	}
	s.view.Listings["local"] = known
	known.Instances["m-web-1"] = provider.Instance{MachineID: "m-web-1", State: provider.Running}
	s.view.Unexplained["local/m-web-1"] = epoch
	if got := s.plan(t, epoch); !slices.Equal(got, []string{"reap m-web-1"}) {
		t.Errorf("when it is back: got %q, want it reaped", got)
	}
	delete(known.Instances, "m-web-1")
	if got := s.plan(t, epoch); !slices.Equal(got, []string{"forget m-web-1"}) {
		t.Errorf("when it is known to be gone: got %q, want it forgotten", got)
	}
}

// The stored error follows the latest failure for two minutes and is then frozen, so that changing details do not rewrite every
// machine's status. The third error arrives at two minutes and is ignored.
func TestOutageKeepsTheCauseThatWasLatestWhenItShowed(t *testing.T) {
	var u planner.Unanswered
	began := time.Unix(1000, 0)
	for i, why := range []string{"it is starting", "connection refused", "another port"} {
		u.Note(why, began.Add(time.Duration(i)*time.Minute))
	}
	if want := (planner.Unanswered{Since: began, Why: "connection refused"}); u != want {
		t.Errorf("got %v, want %v", u, want)
	}
}
