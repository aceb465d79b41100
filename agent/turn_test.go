package agent_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent"
	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/file"
	"github.com/provisionr/provisionr/agent/resource/service"
	"github.com/provisionr/provisionr/e2e/support/agenttest"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/machine/interruption"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	db       = "db.service"
	restarts = "restart db.service: /etc/db.conf changes"
)

// poolWithService returns a pool with a service that restarts when /etc/db.conf changes, and /etc/motd, which affects no service.
func poolWithService(content string) *agentv1.PoolComponent {
	p := poolWithMotd(content)
	p.Files = append(p.Files, &agentv1.File{Path: "/etc/db.conf", Source: &agentv1.File_Content{Content: []byte(content)}})
	p.Services = []*agentv1.Service{{Name: db, Running: true, Enabled: true, RestartOn: []string{"/etc/db.conf"}}}
	return p
}

func withServices(p *agent.Parts) {
	p.Resources = func(s *desired.State, h *host.Host) []converge.Resource {
		return slices.Concat(file.New(s, h), service.New(s, h))
	}
}

// sendDesiredWithWait sends a desired state. If wait is set, the machine does not have its turn: the permission to interrupt a service.
func sendDesiredWithWait(t *testing.T, in *agenttest.Session, p *agentv1.PoolComponent, wait bool) {
	t.Helper()
	d, components := agenttest.Desired(t, p)
	d = proto.CloneOf(d)
	d.Wait = wait
	in.Give(t, &agentv1.ServerMessage{Kind: &agentv1.ServerMessage_Desired{Desired: d}})
	for _, c := range components {
		in.Give(t, &agentv1.ServerMessage{Kind: &agentv1.ServerMessage_Component{Component: c}})
	}
}

func dbConf(t *testing.T, h host.Host) string {
	t.Helper()
	data, err := h.ReadFile("/etc/db.conf")
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestTheMachineWaitsForItsTurn(t *testing.T) {
	s := agenttest.New(t, nil)
	h := newMachine(t, s)
	units := &hosttest.Units{}
	units.Set(db, host.Unit{Load: "loaded", Active: "inactive", File: "enabled"})
	h.Units = units
	_, stop := startAgentWith(t, h, withServices)
	in := awaitSession(t, s)
	sendDesiredWithWait(t, in, poolWithService("one"), false)
	converged := func(all *agentv1.Report) bool {
		return all.Converged && len(all.Interrupts) == 0 && len(all.Proofs) > 0
	}
	waits := func(all *agentv1.Report) bool {
		named := slices.Equal(all.Interrupts, []string{restarts}) && interruption.List(all.Interruptions).String() == restarts
		return !all.Converged && named && all.Message == "waits for its turn: "+restarts
	}
	awaitReport(t, in, "the first state", converged)

	// Without a turn, only the change that needs no restart is applied.
	sendDesiredWithWait(t, in, poolWithService("two"), true)
	awaitReport(t, in, "waiting", func(all *agentv1.Report) bool {
		return waits(all) && !slices.ContainsFunc(all.Changes, func(c *agentv1.ResourceChange) bool { return c.Error != "" })
	})
	if motd(t, h) != "p-1 two\n" || dbConf(t, h) != "one" {
		t.Errorf("motd %q, conf %q: want only the first to be new", motd(t, h), dbConf(t, h))
	}
	var out bytes.Buffer
	if status, err := agent.ReadStatus(h); err != nil || status.Print(&out) != nil || !strings.Contains(out.String(), "waits for it since") || !strings.Contains(out.String(), restarts) {
		t.Errorf("ReadStatus = %v, want the pending restart in:\n%s", err, &out)
	}

	// The change still waits after the agent restarts while no server is reachable.
	stop()
	s.Stop()
	_, stop = startAgentWith(t, h, withServices)
	s.Listen(t, s.Addr)
	in = awaitSession(t, s)
	awaitReport(t, in, "waiting from the cache", waits)
	if got := strings.Join(units.Log(), ", "); got != "start "+db || dbConf(t, h) != "one" {
		t.Errorf("units %q, conf %q; want no restart and the old content", got, dbConf(t, h))
	}

	// With the turn, the file changes and the service restarts.
	sendDesiredWithWait(t, in, poolWithService("two"), false)
	awaitReport(t, in, "the turn", converged)
	if got := strings.Join(units.Log(), ", "); got != "start "+db+", restart "+db || dbConf(t, h) != "two" {
		t.Errorf("units %q, conf %q; want one restart and the new content", got, dbConf(t, h))
	}
	stop()
}

// A server that does not support turns never sets Wait, so changes are applied at once.
func TestWithoutTurnsNothingWaits(t *testing.T) {
	s := agenttest.New(t, nil)
	h := newMachine(t, s)
	units := &hosttest.Units{}
	units.Set(db, host.Unit{Load: "loaded", Active: "active", File: "enabled"})
	h.Units = units
	startAgentWith(t, h, withServices)
	in := awaitSession(t, s)
	for i, content := range []string{"one", "two"} {
		d, _ := agenttest.Desired(t, poolWithService(content))
		sendDesired(t, in, poolWithService(content))
		awaitReport(t, in, content, func(all *agentv1.Report) bool { return all.Converged && bytes.Equal(all.DesiredHash, d.Hash) })
		if got := len(units.Log()); got != i+1 || dbConf(t, h) != content {
			t.Errorf("units %q, conf %q; want one operation per change and the new content", units.Log(), dbConf(t, h))
		}
	}
}

func TestPreviewSaysWhatIsInterrupted(t *testing.T) {
	s := agenttest.New(t, nil)
	h := newMachine(t, s)
	units := &hosttest.Units{}
	units.Set(db, host.Unit{Load: "loaded", Active: "inactive", File: "enabled"})
	h.Units = units
	startAgentWith(t, h, withServices)
	in := awaitSession(t, s)
	sendDesired(t, in, poolWithService("one"))
	awaitReport(t, in, "converged", func(all *agentv1.Report) bool { return all.Converged })
	d, components := agenttest.Desired(t, poolWithService("two"))
	a := in.Ask(t, &agentv1.Ask{Id: "p", Kind: &agentv1.Ask_Preview{Preview: &agentv1.Preview{Desired: d, Components: components}}})
	var said []string
	for _, c := range a.GetPreview().GetDifferences() {
		said = append(said, c.Resource+" "+c.Interrupts)
		if got := interruption.List(c.Interruptions).String(); got != c.Interrupts {
			t.Errorf("%s: the values say %q, and the sentence %q", c.Resource, got, c.Interrupts)
		}
	}
	if want := []string{"file//etc/motd ", "file//etc/db.conf " + restarts}; !slices.Equal(said, want) {
		t.Errorf("said %q, want %q", said, want)
	}
}
