package service_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/service"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// fakeServers records whether the pool's one-time initialization has completed, as the servers do.
type fakeServers struct{ completed bool }

func (r *fakeServers) Initialize(_ context.Context, req *agentv1.InitializeRequest) error {
	if r.completed && !req.Completed {
		return errors.New("already initialized")
	}
	r.completed = req.Completed
	return nil
}

// startupResources returns the waitFor and initialize resources of a service on the machine of pool db with the given index.
func startupResources(h *host.Host, index uint32, servers *fakeServers, want *agentv1.Service) []converge.Resource {
	want.Name, want.Running = unit, true
	return service.New(&desired.State{
		Machine: &agentv1.MachineComponent{Pool: "db", Index: index}, Pool: &agentv1.PoolComponent{Services: []*agentv1.Service{want}},
		Members:         map[string][]*agentv1.Member{"db": {{Name: "db-1", Index: 1, Address: "127.0.0.1"}, {Name: "db-2", Index: 2}}},
		Initializations: servers,
	}, h)[2:]
}

// Safeguard: An initialize command runs only on a missing or empty path, and never while its service runs.
func TestInitialize(t *testing.T) {
	for name, c := range map[string]struct {
		existing, writes              string
		exit                          int
		recorded, perMachine, running bool
		wantRuns                      int
		wantErr                       string
	}{
		// Apply is called twice. existing is a file that is there beforehand, writes is a file that the command creates, and recorded
		// means that the servers know the pool to be initialized. Only a failure that leaves no data is retried.
		"no data":                 {writes: "/data/id", wantRuns: 1},
		"a new file system":       {existing: "/data/lost+found", writes: "/data/id", wantRuns: 1},
		"existing data":           {existing: "/data/.hidden"},
		"lost data":               {recorded: true, wantErr: "already initialized"},
		"lost data, per machine":  {recorded: true, perMachine: true, writes: "/data/id", wantRuns: 1},
		"a clean failure":         {exit: 1, wantRuns: 2, wantErr: "exit 1"},
		"a failure halfway":       {exit: 1, writes: "/data/id", wantRuns: 1, wantErr: "left data"},
		"data written elsewhere":  {writes: "/other/id", wantRuns: 1, wantErr: "correct initialize.creates"},
		"under a running service": {running: true, wantErr: "is running"},
	} {
		t.Run(name, func(t *testing.T) {
			h, commands, units := hosttest.New(t)
			if c.existing != "" {
				hosttest.Write(t, h, c.existing, "old")
			}
			if c.running {
				units.Set(unit, host.Unit{Load: "loaded", Active: "active"})
			}
			commands.On("runuser --user db -- format", func(hosttest.Call) (host.Result, error) {
				if c.writes != "" {
					hosttest.Write(t, h, c.writes, "new")
				}
				return host.Result{Exit: c.exit}, nil
			})
			servers := &fakeServers{completed: c.recorded}
			want := &agentv1.Initializer{Command: []string{"format"}, User: "db", Creates: "/data", PerMachine: c.perMachine}
			r := startupResources(&h, 1, servers, &agentv1.Service{Initialize: want})[0]
			err := errors.Join(r.Apply(t.Context()), r.Apply(t.Context()))
			if runs := len(commands.Calls()); runs != c.wantRuns || (err == nil) != (c.wantErr == "") ||
				err != nil && !strings.Contains(err.Error(), c.wantErr) {
				t.Fatalf("%d runs and %v, want %d and %q", runs, err, c.wantRuns, c.wantErr)
			}
			if diff, err := r.Check(t.Context()); err != nil || diff.Empty() != (c.wantErr == "") || diff.Empty() && !servers.completed {
				t.Errorf("afterwards: %q, %v, recorded: %t", diff.Diff, err, servers.completed)
			}
		})
	}
}

func TestOnlyTheFirstMachineInitializesForThePool(t *testing.T) {
	h, _, _ := hosttest.New(t)
	if list := startupResources(&h, 2, nil, &agentv1.Service{Initialize: &agentv1.Initializer{}}); len(list) > 0 {
		t.Errorf("db-2 has %s, want no initializer", list[0].Name())
	}
}

// A service's first start waits until a port in the named pool accepts connections. A pool's first machine does not wait for its own
// pool.
func TestWaitFor(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	open := uint32(listener.Addr().(*net.TCPAddr).Port)
	for name, c := range map[string]struct {
		index, port  uint32
		pool, active string
		waits        bool
	}{
		"an open port":            {index: 2, port: open, pool: "db", active: "inactive", waits: false},
		"a closed port":           {index: 2, port: 0, pool: "db", active: "inactive", waits: true},
		"the first of its pool":   {index: 1, port: 0, pool: "db", active: "inactive", waits: false},
		"a pool without machines": {index: 1, port: open, pool: "other", active: "inactive", waits: true},
		"already running":         {index: 2, port: 0, pool: "db", active: "active", waits: false},
	} {
		t.Run(name, func(t *testing.T) {
			h, _, units := hosttest.New(t)
			units.Set(unit, host.Unit{Load: "loaded", Active: c.active})
			r := startupResources(&h, c.index, nil, &agentv1.Service{WaitFor: []*agentv1.Dependency{{Pool: c.pool, Port: c.port}}})[0]
			diff, err := r.Check(t.Context())
			if err != nil || diff.Empty() == c.waits || c.waits && !errors.Is(r.Apply(t.Context()), converge.ErrPending) {
				t.Errorf("Check = %q, %v, want it to wait: %t", diff.Diff, err, c.waits)
			}
		})
	}
}

func TestNoOtherUnitBypassesInitialization(t *testing.T) {
	h, _, units := hosttest.New(t)
	units.Set("web.service", host.Unit{Load: "loaded", Active: "inactive"})
	units.Fail("start web.service", errors.New("unit db.service not found"))
	list := service.New(&desired.State{Pool: &agentv1.PoolComponent{Services: []*agentv1.Service{
		{Name: "web.service", Running: true},
		{Name: "db.socket", Running: true},
		{Name: "db.service", Running: true, Content: new("[Service]\n"),
			Initialize: &agentv1.Initializer{Command: []string{"format"}, Creates: "/data", PerMachine: true}},
	}}}, &h)
	web, socket, initialize := list[1], list[2], list[4]
	if !slices.Contains(socket.Traits().After, initialize.Name()) {
		t.Error("the socket can activate the service before its data exists")
	}
	writesUnit := func() bool {
		_ = web.Apply(t.Context()) // scripted to fail
		_, err := h.ReadFile("/etc/systemd/system/db.service")
		return err == nil
	}
	if writesUnit() {
		t.Error("the unit was written before its data exists")
	}
	hosttest.Write(t, h, "/data/id", "")
	if err := initialize.Apply(t.Context()); err != nil || !writesUnit() {
		t.Errorf("the unit was not written afterwards: %v", err)
	}
}

// Safeguard: An edited initialize command never runs on existing data.
func TestEditedInitializerIsRefusedUnlessTheDataIsKept(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, "/data/id", "old")
	hosttest.Write(t, h, "/var/lib/provisionr-agent/initialized/"+unit, "completed\n")
	for _, c := range []struct {
		command        string
		keeps, refused bool
	}{{command: "format"}, {command: "format2", refused: true}, {command: "format2", keeps: true}, {command: "format"}} {
		want := &agentv1.Initializer{Command: []string{c.command}, Creates: "/data", PerMachine: true, KeepsResult: c.keeps}
		r := startupResources(&h, 1, nil, &agentv1.Service{Initialize: want})[0]
		if err := r.Traits().Baseline(); err != nil {
			t.Fatal(err)
		}
		change, err := r.Check(t.Context())
		if refused := !change.Empty() && change.Vet(t.Context()) != nil; err != nil || refused != c.refused {
			t.Errorf("%+v: got %q, %v", c, change.Diff, err)
		}
	}
}
