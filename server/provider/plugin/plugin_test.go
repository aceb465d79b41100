package plugin

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// TestMain makes this program a plugin, or a server that starts one and waits to be killed.
func TestMain(m *testing.M) {
	switch {
	case os.Getenv(handshake.MagicCookieKey) != "":
		serve(openFake, 50*time.Millisecond)
	case len(os.Args) == 2 && os.Args[1] == "server":
		p, err := Start(envOf(self(), io.Discard), objectOf(nil))
		if err != nil {
			panic(err)
		}
		fmt.Println(provider.AccountOf(context.Background(), p))
		_ = p.Run(context.Background())
	default:
		os.Exit(m.Run())
	}
}

func self() string {
	path, _ := os.Executable() // Start reports an empty path.
	return path
}

// fake has two machines, and its process id as its account. Settings make it misbehave.
type fake struct {
	provider.Provider
	Config
}

var fakeCapabilities = provider.Capabilities{
	SettleWindow: time.Hour, UserDataLimit: 1, ManagedAddresses: true, ListPage: 2, CallsPerHour: 3,
}

func openFake(c Config) (provider.Provider, error) {
	f := fake{provider.Broken(provider.Errorf(provider.QuotaExceeded, "full"), fakeCapabilities), c}
	if _, err := os.Stat(c.Settings["groupsIf"]); err == nil {
		return struct {
			fake
			provider.FirewallGroups
		}{fake: f}, nil
	}
	switch c.Settings["open"] {
	case "starter":
		return starter{f}, nil
	case "refuse":
		return nil, provider.Errorf(provider.Invalid, "no such setting")
	case "crash":
		os.Exit(3)
	case "hang":
		select {}
	}
	return f, nil
}

func (f fake) Account(context.Context) (string, error) { return strconv.Itoa(os.Getpid()), nil }

func (f fake) List(context.Context) iter.Seq2[provider.Instance, error] {
	return func(yield func(provider.Instance, error) bool) {
		yield(provider.Instance{MachineID: "m-1", State: provider.Running}, nil)
		switch f.Settings["list"] {
		case "panic":
			panic("out of order")
		case "exit":
			os.Exit(0)
		case "hang":
			select {}
		}
		yield(provider.Instance{MachineID: "m-2", State: provider.Running}, nil)
	}
}

func (f fake) Console(_ context.Context, variable, _ string) (string, error) {
	f.Logger.Info("by the logger")
	fmt.Fprintln(os.Stderr, "by standard error")
	return f.ClusterID + " " + f.Name + " " + os.Getenv(variable), nil
}

func envOf(path string, log io.Writer) provider.Env {
	return provider.Env{ClusterID: "c1", Plugins: map[string]string{"fake": path}, Logger: slog.New(slog.NewTextHandler(log, nil))}
}

func objectOf(settings map[string]string) *provisionrv1.Provider {
	return &provisionrv1.Provider{Metadata: &provisionrv1.Metadata{Name: "lab"}, Spec: &provisionrv1.ProviderSpec{
		Type: &provisionrv1.ProviderSpec_Plugin{Plugin: &provisionrv1.PluginProvider{Name: "fake", Settings: settings}},
	}}
}

// running is a supervised fake, with the server's log.
type running struct {
	Provider
	stop func()

	mu  sync.Mutex
	log bytes.Buffer
}

func (r *running) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.log.Write(p)
}

var quick = timing{start: time.Minute, check: time.Hour, firstPause: time.Millisecond, longestPause: time.Hour}

func run(t *testing.T, path string, times timing, settings map[string]string) *running {
	t.Helper()
	r := &running{}
	var err error
	if r.Provider, err = start(envOf(path, r), objectOf(settings), times); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wait sync.WaitGroup
	wait.Go(func() { _ = r.Run(ctx) })
	r.stop = func() {
		cancel()
		wait.Wait()
	}
	t.Cleanup(r.stop)
	return r
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if provider.Await(ctx, time.Millisecond, 50*time.Millisecond, func() (bool, error) { return done(), nil }) != nil {
		t.Fatalf("it never happened that %s", what)
	}
}

func (r *running) logs(t *testing.T, text string) {
	t.Helper()
	await(t, "the log has "+text, func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return strings.Contains(r.log.String(), text)
	})
}

// pid waits until another process than the given one answers.
func (r *running) pid(t *testing.T, not int) (pid int) {
	t.Helper()
	await(t, "a new process answers", func() bool {
		account, err := r.Account(t.Context())
		pid, _ = strconv.Atoi(account)
		return err == nil && pid != not
	})
	return pid
}

func ends(t *testing.T, pid int) {
	t.Helper()
	await(t, "the process is gone", func() bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		return err != nil || bytes.Contains(stat, []byte(") Z "))
	})
}

func listError(ctx context.Context, p provider.Provider) (last error) {
	for _, last = range p.List(ctx) {
	}
	return last
}

func script(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "plugin")
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+text+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestServes(t *testing.T) {
	sockets := t.TempDir()
	t.Setenv("TMPDIR", sockets)
	t.Setenv("PROVISIONR_JOIN_TOKEN", "secret")
	t.Setenv("CLOUD_USER", "ops")
	p := run(t, self(), quick, nil)
	if got := p.Capabilities(); got != fakeCapabilities {
		t.Errorf("got %+v, want %+v", got, fakeCapabilities)
	}
	_, disks := p.Provider.(provider.DiskKeeper)
	if _, groups := p.Provider.(provider.FirewallGroups); disks || groups {
		t.Errorf("kept disks %t and firewall groups %t, want neither", disks, groups)
	}
	if err := listError(t.Context(), p); err != nil {
		t.Error(err)
	}
	if _, err := p.Resolve(t.Context(), nil); provider.KindOf(err) != provider.QuotaExceeded {
		t.Errorf("got %v, want the plugin's kind of error", err)
	}
	if _, err := p.Resolve(t.Context(), &provisionrv1.Wish{Bakes: true}); err == nil || !strings.Contains(err.Error(), "cannot bake") {
		t.Errorf("got %v, want a refusal to bake", err)
	}
	for variable, want := range map[string]string{"CLOUD_USER": "c1 lab ops", "PROVISIONR_JOIN_TOKEN": "c1 lab "} {
		if got, err := p.Console(t.Context(), variable, ""); got != want {
			t.Errorf("%s: got %q, %v, want %q", variable, got, err, want)
		}
	}
	p.logs(t, "by the logger")
	p.logs(t, "by standard error")
	if left, err := os.ReadDir(sockets); len(left) > 0 || err != nil {
		t.Errorf("others can connect to %v, %v", left, err)
	}
}

func TestCannotStart(t *testing.T) {
	impatient := quick
	impatient.start = 200 * time.Millisecond
	for name, test := range map[string]struct {
		path, open string
		times      timing
		kind       provider.ErrorKind
		says       string
	}{
		"not configured":  {"", "", quick, provider.Invalid, "--plugin fake=PATH"},
		"wrong settings":  {self(), "refuse", quick, provider.Invalid, "no such setting"},
		"missing":         {"/no/such/plugin", "", quick, provider.Unknown, "no such file"},
		"no plugin":       {script(t, "echo hello"), "", quick, provider.Unknown, "is a plugin of protocol version 1"},
		"another version": {script(t, "echo '1|2|unix|/none|grpc|'; exec sleep 600"), "", quick, provider.Unknown, "Plugin version: 2"},
		"silent":          {script(t, "sleep 600"), "", impatient, provider.Unknown, "did not answer within"},
		"crashes in open": {self(), "crash", quick, provider.Unknown, "cannot start plugin fake"},
		"hangs in open":   {self(), "hang", impatient, provider.Unknown, "did not answer within"},
	} {
		_, err := start(envOf(test.path, io.Discard), objectOf(map[string]string{"open": test.open}), test.times)
		if provider.KindOf(err) != test.kind || !strings.Contains(err.Error(), test.says) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: got %v (%s), want one line of kind %s with %q", name, err, provider.KindOf(err), test.kind, test.says)
		}
	}
}

func TestBrokenListIsUnknownAndPluginRestarts(t *testing.T) {
	for how, logged := range map[string]string{"panic": "panic: out of order", "exit": "exit status 0", "hang": "a call is stuck"} {
		t.Run(how, func(t *testing.T) {
			p := run(t, self(), quick, map[string]string{"list": how})
			first := p.pid(t, 0)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var last error
			for _, last = range p.List(ctx) {
				if how == "hang" {
					cancel()
				}
			}
			if provider.KindOf(last) != provider.Unknown {
				t.Errorf("the list ended with %v, want an unknown outcome", last)
			}
			p.pid(t, first)
			p.logs(t, logged)
		})
	}
}

func TestFrozenPluginIsKilled(t *testing.T) {
	watchful := quick
	watchful.check, watchful.answer = time.Millisecond, 2*time.Second
	p := run(t, self(), watchful, nil)
	first := p.pid(t, 0)
	if err := syscall.Kill(first, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	p.logs(t, "failed a health check")
	ends(t, first)
	p.pid(t, first)
}

func TestRestartsBackOffWhileProgramIsMissing(t *testing.T) {
	path := script(t, "exec "+self())
	p := run(t, path, quick, nil)
	first := p.pid(t, 0)
	if err := os.Rename(path, path+".away"); err != nil {
		t.Fatal(err)
	}
	_ = syscall.Kill(first, syscall.SIGKILL)
	p.logs(t, "pause=8ms")
	if err := p.Terminate(t.Context(), "m-1", ""); provider.KindOf(err) != provider.Unknown || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("got %v, want an unknown outcome with its cause", err)
	}
	if err := listError(t.Context(), p); provider.KindOf(err) != provider.Unknown {
		t.Errorf("the list ended with %v, want an unknown outcome", err)
	}
	if err := os.Rename(path+".away", path); err != nil {
		t.Fatal(err)
	}
	p.pid(t, first)
}

// A server that does not know of firewall groups would launch machines outside them.
func TestOtherCapabilitiesAreRefused(t *testing.T) {
	mark := filepath.Join(t.TempDir(), "groups")
	settings := map[string]string{"groupsIf": mark}
	p := run(t, self(), quick, settings)
	if err := os.WriteFile(mark, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_ = syscall.Kill(p.pid(t, 0), syscall.SIGKILL)
	p.logs(t, "other capabilities")
	p.stop()
	if _, groups := run(t, self(), quick, settings).Provider.(provider.FirewallGroups); !groups {
		t.Error("a new provider has no firewall groups")
	}
}

func TestEndsWithItsProvider(t *testing.T) {
	path := script(t, `sleep 600 & echo $! >"$0.child"; exec `+self())
	p := run(t, path, quick, nil)
	pid := p.pid(t, 0)
	children, err := os.ReadFile(path + ".child")
	if err != nil {
		t.Fatal(err)
	}
	p.stop()
	if err := syscall.Kill(pid, 0); err != syscall.ESRCH {
		t.Errorf("the plugin is still there: %v", err)
	}
	child, err := strconv.Atoi(strings.TrimSpace(string(children)))
	if err != nil {
		t.Fatal(err)
	}
	ends(t, child)
}

func TestEndsWithItsKilledServer(t *testing.T) {
	server := exec.CommandContext(t.Context(), self(), "server")
	out, err := server.StdoutPipe()
	if err == nil {
		err = server.Start()
	}
	var pid int
	if err == nil {
		_, err = fmt.Fscan(out, &pid)
	}
	if err != nil {
		t.Fatal(err)
	}
	_ = server.Process.Kill()
	_ = server.Wait()
	ends(t, pid)
}

// starter is a fake that has the optional call Start.
type starter struct{ fake }

func (starter) Capabilities() provider.Capabilities { return provider.Capabilities{Start: true} }

func (starter) Start(_ context.Context, machineID, providerID string) error {
	return provider.Errorf(provider.NoCapacity, "no room for %s as %s", machineID, providerID)
}

func TestStartReachesThePlugin(t *testing.T) {
	p := run(t, self(), quick, map[string]string{"open": "starter"})
	if !p.Capabilities().Start {
		t.Error("the capability was lost on the way")
	}
	if err := p.Start(t.Context(), "m-1", "i-1"); provider.KindOf(err) != provider.NoCapacity || err.Error() != "no room for m-1 as i-1" {
		t.Errorf("got %v, want the plugin's answer", err)
	}
}
