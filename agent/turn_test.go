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
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	db       = "db.service"
	restarts = "restart db.service: /etc/db.conf changes"
)

// serving is a pool with a service that is restarted for its file, and a file that nobody reads.
func serving(content string) *agentv1.PoolComponent {
	p := pool(content)
	p.Files = append(p.Files, &agentv1.File{Path: "/etc/db.conf", Source: &agentv1.File_Content{Content: []byte(content)}})
	p.Services = []*agentv1.Service{{Name: db, Running: true, Enabled: true, RestartOn: []string{"/etc/db.conf"}}}
	return p
}

func withServices(p *agent.Parts) {
	p.Resources = func(s *desired.State, h *host.Host) []converge.Resource {
		return slices.Concat(file.New(s, h), service.New(s, h))
	}
}

// say gives a desired state, with or without a turn.
func say(t *testing.T, in *agenttest.Session, p *agentv1.PoolComponent, wait bool) {
	t.Helper()
	d, components := agenttest.Desired(t, p)
	d = proto.CloneOf(d)
	d.Wait = wait
	in.Give(t, &agentv1.ServerMessage{Kind: &agentv1.ServerMessage_Desired{Desired: d}})
	for _, c := range components {
		in.Give(t, &agentv1.ServerMessage{Kind: &agentv1.ServerMessage_Component{Component: c}})
	}
}

func conf(t *testing.T, h host.Host) string {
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
	_, stop := startWith(t, h, withServices)
	in := session(t, s)
	say(t, in, serving("one"), false)
	converged := func(all *agentv1.Report) bool {
		return all.Converged && len(all.Interrupts) == 0 && len(all.Proofs) > 0
	}
	waits := func(all *agentv1.Report) bool {
		return !all.Converged && slices.Equal(all.Interrupts, []string{restarts}) && all.Message == "waits for its turn: "+restarts
	}
	until(t, in, "the first state", converged)

	say(t, in, serving("two"), true)
	until(t, in, "waiting", func(all *agentv1.Report) bool {
		return waits(all) && !slices.ContainsFunc(all.Changes, func(c *agentv1.ResourceChange) bool { return c.Error != "" })
	})
	if motd(t, h) != "p-1 two\n" || conf(t, h) != "one" {
		t.Errorf("motd %q, conf %q: want only the first to be new", motd(t, h), conf(t, h))
	}
	var out bytes.Buffer
	if status, err := agent.ReadStatus(h); err != nil || status.Print(&out) != nil || !strings.Contains(out.String(), "waits for it since") || !strings.Contains(out.String(), restarts) {
		t.Errorf("status %v:\n%s", err, &out)
	}

	// It is no other after the agent was started again, with no server in reach.
	stop()
	s.Stop()
	_, stop = startWith(t, h, withServices)
	s.Listen(t, s.Addr)
	in = session(t, s)
	until(t, in, "waiting from the cache", waits)
	if got := strings.Join(units.Log(), ", "); got != "start "+db || conf(t, h) != "one" {
		t.Errorf("units %q, conf %q", got, conf(t, h))
	}

	say(t, in, serving("two"), false)
	until(t, in, "the turn", converged)
	if got := strings.Join(units.Log(), ", "); got != "start "+db+", restart "+db || conf(t, h) != "two" {
		t.Errorf("units %q, conf %q", got, conf(t, h))
	}
	stop()
}

// A server that knows no turns never says wait.
func TestWithoutTurnsNothingWaits(t *testing.T) {
	s := agenttest.New(t, nil)
	h := newMachine(t, s)
	units := &hosttest.Units{}
	units.Set(db, host.Unit{Load: "loaded", Active: "active", File: "enabled"})
	h.Units = units
	startWith(t, h, withServices)
	in := session(t, s)
	for i, content := range []string{"one", "two"} {
		d, _ := agenttest.Desired(t, serving(content))
		give(t, in, serving(content))
		until(t, in, content, func(all *agentv1.Report) bool { return all.Converged && bytes.Equal(all.DesiredHash, d.Hash) })
		if got := len(units.Log()); got != i+1 || conf(t, h) != content {
			t.Errorf("units %q, conf %q", units.Log(), conf(t, h))
		}
	}
}

func TestPreviewSaysWhatIsInterrupted(t *testing.T) {
	s := agenttest.New(t, nil)
	h := newMachine(t, s)
	units := &hosttest.Units{}
	units.Set(db, host.Unit{Load: "loaded", Active: "inactive", File: "enabled"})
	h.Units = units
	startWith(t, h, withServices)
	in := session(t, s)
	give(t, in, serving("one"))
	until(t, in, "converged", func(all *agentv1.Report) bool { return all.Converged })
	d, components := agenttest.Desired(t, serving("two"))
	a := in.Ask(t, &agentv1.Ask{Id: "p", Kind: &agentv1.Ask_Preview{Preview: &agentv1.Preview{Desired: d, Components: components}}})
	var said []string
	for _, c := range a.GetPreview().GetDifferences() {
		said = append(said, c.Resource+" "+c.Interrupts)
	}
	if want := []string{"file//etc/motd ", "file//etc/db.conf " + restarts}; !slices.Equal(said, want) {
		t.Errorf("said %q, want %q", said, want)
	}
}
