package host

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/provider/static"
)

// TestMain lets tests run the test binary as a subprocess: as the real provisionr if REAL_PROVISIONR is set, and as a fake server if
// PLAY_SERVER is set.
func TestMain(m *testing.M) {
	switch {
	case os.Getenv("REAL_PROVISIONR") != "":
		s := render.System()
		os.Exit(cli.Main(NewRoot(s, SimKind(), static.Kind()), s, os.Args[1:]))
	case os.Getenv("PLAY_SERVER") == "":
		os.Exit(runWithOwnConfig(m))
	case slices.Contains(os.Args, "join-token"):
		fmt.Println("token: pvj_one_time")
	default:
		os.Exit(runFakeServer(os.Args[1:]))
	}
}

// runWithOwnConfig runs the tests with an empty CLI configuration, because a new server would replace the user's current context.
func runWithOwnConfig(m *testing.M) int {
	dir, err := os.MkdirTemp("", "config")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	os.Setenv("PROVISIONR_CONFIG", dir+"/config.yaml")
	return m.Run()
}

// runFakeServer imitates `provisionr server`. A new server becomes ready immediately, but an existing member waits until a majority has
// started.
func runFakeServer(args []string) int {
	value := func(flag string) string {
		if i := slices.Index(args, flag); i >= 0 {
			return args[i+1]
		}
		return ""
	}
	data := value("--data")
	member := filepath.Join(data, "identity", "member.json")
	majority := 2
	if !exists(member) {
		majority = 1
		if value("--name") != "s1" && (os.Getenv("PROVISIONR_JOIN_TOKEN") != "pvj_one_time" || value("--join-address") == "") {
			return 3
		}
		if os.MkdirAll(filepath.Dir(member), 0o700) != nil || os.WriteFile(member, nil, 0o600) != nil {
			return 4
		}
	}
	if os.Getenv("PLAY_SERVER") == "fail" || os.WriteFile(filepath.Join(data, "started"), nil, 0o600) != nil {
		return 5
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	for tick := time.Tick(time.Millisecond); ; {
		if started, _ := filepath.Glob(filepath.Join(filepath.Dir(data), "s*", "started")); len(started) >= majority {
			break
		}
		select {
		case <-tick:
		case <-stop:
			return 0
		}
	}
	if os.WriteFile(filepath.Join(data, "ready"), nil, 0o600) != nil {
		return 6
	}
	<-stop
	return 0
}

// startFakeCluster runs `provisionr dev` with three fake servers until it is ready, and stops it again. If play is "fail", the servers
// exit early.
func startFakeCluster(t *testing.T, data, play string) error {
	t.Helper()
	t.Setenv("PLAY_SERVER", play)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	f := &devFlags{name: "test", data: data, servers: 3, noLocal: true, port: 7443}
	for n := 1; n <= 3; n++ {
		if err := os.MkdirAll(f.member(n).data, 0o700); err != nil {
			t.Fatal(err)
		}
		_ = os.Remove(filepath.Join(f.member(n).data, "started"))
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- f.runChildren(ctx, render.Streams{Out: io.Discard, Err: io.Discard}, self) }()
	err = await(ctx, ended, func() bool { return exists(f.file("ready")) })
	if err != nil {
		return err
	}
	cancel()
	if err := <-ended; err != nil {
		t.Errorf("stopped: %v", err)
	}
	return os.Remove(f.file("ready"))
}

// On the first start, new servers join one by one. On the second, they must start together, because none becomes ready alone.
func TestDevStartsAndRestartsItsServers(t *testing.T) {
	data := t.TempDir()
	for _, start := range []string{"first", "second"} {
		if err := startFakeCluster(t, data, "well"); err != nil {
			t.Fatalf("%s start: %v", start, err)
		}
	}
	if err := os.RemoveAll(filepath.Join(data, "s1")); err != nil {
		t.Fatal(err)
	}
	if err := startFakeCluster(t, data, "well"); !errs.Is(err, errs.Conflict) {
		t.Errorf("without the first server: got %v, want a conflict", err)
	}
}

// If a server exits before it was ever ready, `provisionr dev` fails instead of restarting it. The fake server exits with 5.
func TestChildThatEnds(t *testing.T) {
	err := startFakeCluster(t, t.TempDir(), "fail")
	if err == nil || !strings.Contains(err.Error(), "the server s1 exited before it was ready: exit status 5") {
		t.Errorf("got %v, want an error that s1 exited", err)
	}
}

// Locking the data directory removes a stale ready file. A second `provisionr dev` fails to get the lock, and changes nothing.
func TestDevLocksItsDataDirectory(t *testing.T) {
	f := &devFlags{data: t.TempDir()}
	if err := os.WriteFile(f.file("ready"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	release, err := f.lockData()
	if err != nil {
		t.Fatal(err)
	}
	if exists(f.file("ready")) {
		t.Error("the stale ready file was not removed")
	}
	if err := os.WriteFile(f.file("ready"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	before, err := os.ReadFile(f.file(pidFile))
	if err != nil || len(before) == 0 {
		t.Fatalf("pid %q, %v", before, err)
	}
	if _, err := (&devFlags{data: f.data}).lockData(); !errs.Is(err, errs.Conflict) {
		t.Errorf("second lock: got %v, want a conflict", err)
	}
	if after, _ := os.ReadFile(f.file(pidFile)); !bytes.Equal(before, after) || !exists(f.file("ready")) {
		t.Error("the second dev changed the pid file or removed the ready file")
	}
	release()
	if exists(f.file("ready")) {
		t.Error("the ready file remains after the release")
	}
	again, err := f.lockData()
	if err != nil {
		t.Fatal(err)
	}
	again()
}
