package session

import (
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/machine/interruption"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// An agent reports the service interruptions for which it needs permission (a turn). They are stored, truncated.
func TestPendingInterruptionsAreStored(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	a.send(reportMessage(&agentv1.Report{Sequence: 1, Interrupts: []string{"restart db.service", strings.Repeat("x", 300)}}))
	a.receive(isAck)
	got := m.log.store.Read().Machine(a.id).GetStatus().GetAgent().GetInterrupts()
	if len(got) != 2 || got[0] != "restart db.service" || len(got[1]) != 255 {
		t.Errorf("got %q, want both interruptions, the second cut to 255 bytes", got)
	}
}

func TestPendingInterruptionsAreWordedFromTheirValues(t *testing.T) {
	in := &agentv1.Report{Interruptions: interruption.Restart([]string{"db.service"}, "/etc/db.conf changes"), Interrupts: []string{"other words"}}
	if got := statusOf(&session{}, in).Interrupts; len(got) != 1 || got[0] != "restart db.service: /etc/db.conf changes" {
		t.Errorf("got %q, want the restart", got)
	}
}

func TestEventsNameTheirResource(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	a.send(reportMessage(&agentv1.Report{Sequence: 1, Changes: []*agentv1.ResourceChange{{Resource: "file//a b", Drift: true}}}))
	a.receive(isAck)
	events := slices.Collect(m.log.store.Read().Events(0))
	if !slices.ContainsFunc(events, func(e *provisionrv1.Event) bool { return e.Reason == "DriftRepaired" && e.Subject == "file//a b" }) {
		t.Errorf("got %v, want a repair that names its file", events)
	}
}
