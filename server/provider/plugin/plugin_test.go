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

// TestMain lets the test binary be re-executed as a fake plugin, or as a server that starts that plugin and waits to be killed.
func TestMain(m *testing.M) {
	switch {
	case os.Getenv(handshake.MagicCookieKey) != "":
		serve(openFake, 50*time.Millisecond)
	case len(os.Args) == 2 && os.Args[1] == "server":
		p, err := Start(envOf(testBinary(), io.Discard), objectOf(nil))
		if err != nil {
			panic(err)
		}
		fmt.Println(provider.AccountOf(context.Background(), p))
		_ = p.Run(context.Background())
	default:
		os.Exit(m.Run())
	}
}

func testBinary() string {
	path, _ := os.Executable() // Start reports an empty path.
	return path
}

// fake is the provider that the test plugin serves. It lists two machines and reports its process id as its account. The settings
// "open" and "list" make it misbehave, and it supports firewall groups if the file named by "groupsIf" exists.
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

// Console lets tests inspect the plugin's process: it logs two lines, and returns the configuration and an environment variable.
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

// runningPlugin is a supervised fake, with the server's log.
type runningPlugin struct {
	Provider
	stop func()

	mu  sync.Mutex
	log bytes.Buffer
}

func (r *runningPlugin) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.log.Write(p)
}

var fastRestarts = timing{startTimeout: time.Minute, checkInterval: time.Hour, firstPause: time.Millisecond, longestPause: time.Hour}

func run(t *testing.T, path string, times timing, settings map[string]string) *runningPlugin {
	t.Helper()
	r := &runningPlugin{}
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
		t.Fatalf("timed out waiting until %s", what)
	}
}

func (r *runningPlugin) waitForLog(t *testing.T, text string) {
	t.Helper()
	await(t, "the log has "+text, func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return strings.Contains(r.log.String(), text)
	})
}

// waitForNewPID waits until a plugin process other than oldPID answers, and returns its pid.
func (r *runningPlugin) waitForNewPID(t *testing.T, oldPID int) (pid int) {
	t.Helper()
	await(t, "a new process answers", func() bool {
		account, err := r.Account(t.Context())
		pid, _ = strconv.Atoi(account)
		return err == nil && pid != oldPID
	})
	return pid
}

func waitForExit(t *testing.T, pid int) {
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

func writeScript(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "plugin")
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+text+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestPluginServesCallsAndForwardsLogs(t *testing.T) {
	sockets := t.TempDir()
	t.Setenv("TMPDIR", sockets)
	t.Setenv("PROVISIONR_JOIN_TOKEN", "secret")
	t.Setenv("CLOUD_USER", "ops")
	p := run(t, testBinary(), fastRestarts, nil)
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
	// The plugin inherits the server's environment, except for the join token.
	for variable, want := range map[string]string{"CLOUD_USER": "c1 lab ops", "PROVISIONR_JOIN_TOKEN": "c1 lab "} {
		if got, err := p.Console(t.Context(), variable, ""); got != want {
			t.Errorf("%s: got %q, %v, want %q", variable, got, err, want)
		}
	}
	p.waitForLog(t, "by the logger")
	p.waitForLog(t, "by standard error")
	if left, err := os.ReadDir(sockets); len(left) > 0 || err != nil {
		t.Errorf("socket directories = %v, %v; want none, so that no other process can connect", left, err)
	}
}

func TestCannotStart(t *testing.T) {
	shortStart := fastRestarts
	shortStart.startTimeout = 200 * time.Millisecond
	for name, test := range map[string]struct {
		path, open string
		times      timing
		wantKind   provider.ErrorKind
		wantText   string
	}{
		"not configured":  {"", "", fastRestarts, provider.Invalid, "--plugin fake=PATH"},
		"wrong settings":  {testBinary(), "refuse", fastRestarts, provider.Invalid, "no such setting"},
		"missing":         {"/no/such/plugin", "", fastRestarts, provider.Unknown, "no such file"},
		"no plugin":       {writeScript(t, "echo hello"), "", fastRestarts, provider.Unknown, "is a plugin of protocol version 1"},
		"another version": {writeScript(t, "echo '1|2|unix|/none|grpc|'; exec sleep 600"), "", fastRestarts, provider.Unknown, "Plugin version: 2"},
		"silent":          {writeScript(t, "sleep 600"), "", shortStart, provider.Unknown, "did not answer within"},
		"crashes in open": {testBinary(), "crash", fastRestarts, provider.Unknown, "cannot start plugin fake"},
		"hangs in open":   {testBinary(), "hang", shortStart, provider.Unknown, "did not answer within"},
	} {
		_, err := start(envOf(test.path, io.Discard), objectOf(map[string]string{"open": test.open}), test.times)
		if provider.KindOf(err) != test.wantKind || !strings.Contains(err.Error(), test.wantText) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: got %v (%s), want one line of kind %s with %q", name, err, provider.KindOf(err), test.wantKind, test.wantText)
		}
	}
}

func TestBrokenListIsUnknownAndPluginRestarts(t *testing.T) {
	for how, logged := range map[string]string{"panic": "panic: out of order", "exit": "exit status 0", "hang": "a call is stuck"} {
		t.Run(how, func(t *testing.T) {
			p := run(t, testBinary(), fastRestarts, map[string]string{"list": how})
			first := p.waitForNewPID(t, 0)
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
			p.waitForNewPID(t, first)
			p.waitForLog(t, logged)
		})
	}
}

func TestFrozenPluginIsKilled(t *testing.T) {
	frequentChecks := fastRestarts
	frequentChecks.checkInterval, frequentChecks.checkTimeout = time.Millisecond, 2*time.Second
	p := run(t, testBinary(), frequentChecks, nil)
	first := p.waitForNewPID(t, 0)
	if err := syscall.Kill(first, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	p.waitForLog(t, "failed a health check")
	waitForExit(t, first)
	p.waitForNewPID(t, first)
}

func TestRestartsBackOffWhileProgramIsMissing(t *testing.T) {
	path := writeScript(t, "exec "+testBinary())
	p := run(t, path, fastRestarts, nil)
	first := p.waitForNewPID(t, 0)
	if err := os.Rename(path, path+".away"); err != nil {
		t.Fatal(err)
	}
	_ = syscall.Kill(first, syscall.SIGKILL)
	p.waitForLog(t, "pause=8ms")
	if err := p.Terminate(t.Context(), "m-1", ""); provider.KindOf(err) != provider.Unknown || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("got %v, want an unknown outcome with its cause", err)
	}
	if err := listError(t.Context(), p); provider.KindOf(err) != provider.Unknown {
		t.Errorf("the list ended with %v, want an unknown outcome", err)
	}
	if err := os.Rename(path+".away", path); err != nil {
		t.Fatal(err)
	}
	p.waitForNewPID(t, first)
}

// A restarted plugin that has gained firewall groups is rejected, because the server, unaware of them, would launch machines outside
// the groups.
func TestOtherCapabilitiesAreRefused(t *testing.T) {
	mark := filepath.Join(t.TempDir(), "groups")
	settings := map[string]string{"groupsIf": mark}
	p := run(t, testBinary(), fastRestarts, settings)
	if err := os.WriteFile(mark, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_ = syscall.Kill(p.waitForNewPID(t, 0), syscall.SIGKILL)
	p.waitForLog(t, "other capabilities")
	p.stop()
	if _, groups := run(t, testBinary(), fastRestarts, settings).Provider.(provider.FirewallGroups); !groups {
		t.Error("a new provider has no firewall groups")
	}
}

func TestEndsWithItsProvider(t *testing.T) {
	path := writeScript(t, `sleep 600 & echo $! >"$0.child"; exec `+testBinary())
	p := run(t, path, fastRestarts, nil)
	pid := p.waitForNewPID(t, 0)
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
	waitForExit(t, child)
}

func TestEndsWithItsKilledServer(t *testing.T) {
	server := exec.CommandContext(t.Context(), testBinary(), "server")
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
	waitForExit(t, pid)
}

// starter is a fake that has the optional call Start.
type starter struct{ fake }

func (starter) Capabilities() provider.Capabilities { return provider.Capabilities{Start: true} }

func (starter) Start(_ context.Context, machineID, providerID string) error {
	return provider.Errorf(provider.NoCapacity, "no room for %s as %s", machineID, providerID)
}

func TestStartReachesThePlugin(t *testing.T) {
	p := run(t, testBinary(), fastRestarts, map[string]string{"open": "starter"})
	if !p.Capabilities().Start {
		t.Error("Capabilities().Start = false, want true")
	}
	if err := p.Start(t.Context(), "m-1", "i-1"); provider.KindOf(err) != provider.NoCapacity || err.Error() != "no room for m-1 as i-1" {
		t.Errorf("got %v, want the plugin's answer", err)
	}
}
