package confirm

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

func TestRevertRestoresFilesAndRunsAllCommands(t *testing.T) {
	h, commands, _ := hosttest.New(t)
	commands.Answer("good", "")
	commands.Fail("bad", 3, "no")
	at := func(name string) string { return filepath.Join(h.Root, name) }
	must(t, os.MkdirAll(at("d"), 0o755))
	must(t, os.WriteFile(at("d/new"), nil, 0o644))
	must(t, os.WriteFile(at("d/link"), []byte("now a file"), 0o644))
	uid, gid := os.Getuid(), os.Getgid()
	if uid == 0 {
		uid, gid = 12, 34
	}
	undo := converge.Undo{
		Files: []converge.SavedFile{
			{Path: "/d/new", Absent: true},
			{Path: "/d/link", Link: "../elsewhere"},
			{Path: "/gone/program", Content: []byte("x"), Mode: 0o4750, UID: uid, GID: gid},
		},
		Commands: [][]string{{"bad"}, {}, {"good", "x"}},
	}
	for range 2 { // revert is idempotent
		if err := revert(t.Context(), &h, undo); err == nil || !strings.Contains(err.Error(), "exit 3: no") {
			t.Errorf("revert = %v, want the failed command's error", err)
		}
		if _, err := os.Lstat(at("d/new")); !errors.Is(err, fs.ErrNotExist) {
			t.Error(err)
		}
		if target, err := os.Readlink(at("d/link")); target != "../elsewhere" {
			t.Errorf("link = %q, %v; want ../elsewhere", target, err)
		}
		st, err := os.Stat(at("gone/program"))
		must(t, err)
		sys := st.Sys().(*syscall.Stat_t)
		if st.Mode().Perm() != 0o750 || st.Mode()&fs.ModeSetuid == 0 || int(sys.Uid) != uid || int(sys.Gid) != gid {
			t.Errorf("mode %v, owner %d:%d; want 4750 and %d:%d", st.Mode(), sys.Uid, sys.Gid, uid, gid)
		}
	}
	if lines := commands.Lines(); !slices.Equal(lines, []string{"bad", "good x", "bad", "good x"}) {
		t.Errorf("commands = %q, want both run each time", lines)
	}
}

func TestListen(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- serve(ctx, l, machineID) }()
	conn, err := net.Dial("tcp", l.Addr().String())
	must(t, err)
	line, err := io.ReadAll(conn)
	if string(line) != machineID+"\n" || err != nil {
		t.Errorf("greeting = %q, %v; want the machine's ID", line, err)
	}
	must(t, conn.Close())
	cancel()
	must(t, <-ended)
}

func TestListenBeforeTheAddressIsUp(t *testing.T) {
	// TEST-NET-1 (RFC 5737) is on no machine.
	ctx, cancel := context.WithCancel(t.Context())
	must(t, Greet(ctx, "192.0.2.1", 0, machineID, cancel))
}

func TestRestoredFilesAreLabelledBeforeTheyAreUsed(t *testing.T) {
	h, commands, _ := hosttest.New(t)
	hosttest.EnableSELinux(t, h, commands)
	commands.Answer("reload", "")
	files := []converge.SavedFile{{Path: "/new", Absent: true}, {Path: "/old", UID: os.Getuid(), GID: os.Getgid()}}
	must(t, revert(t.Context(), &h, converge.Undo{Files: files, Commands: [][]string{{"reload"}}}))
	if got := strings.Join(commands.Lines(), "; "); got != "restorecon /old; reload" {
		t.Errorf("ran %q, want restorecon before reload", got)
	}
}

func TestCorruptRecordBlocksNoChange(t *testing.T) {
	for _, path := range []string{confirmedPath, undoPath} {
		w := newFakeMachine(t)
		hosttest.Write(t, w.host, path, `{"conf`)
		must(t, w.confirmer().Apply(t.Context(), change{w, "changed"}))
		if status := ReadStatus(&w.host); w.content() != "changed" || len(status.Confirmed) != 1 {
			t.Errorf("with a corrupt %s, the rules are %q and the status is %+v", path, w.content(), status)
		}
	}
}

func TestUndoAcceptsThatSomethingWasNeverCreated(t *testing.T) {
	for _, tt := range []struct {
		name, command, stderr string
		wantError             bool
	}{
		{"missing route", "ip route del 10.0.0.0/8 dev eth0", "RTNETLINK answers: No such process", false},
		{"missing address", "ip address del 10.0.0.1/8 dev eth0", "Error: ipv4: Address not found.", false},
		{"missing interface", "ip link delete dev wg0", `Cannot find device "wg0"`, false},
		{"missing unit", "systemctl stop vpn.service", "Failed to stop vpn.service: Unit vpn.service not loaded.", false},
		{"refused removal", "ip link delete dev wg0", "RTNETLINK answers: Operation not permitted", true},
		{"route that cannot come back", "ip route replace 10.0.0.0/8 dev eth0", `Cannot find device "eth0"`, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h, commands, _ := hosttest.New(t)
			commands.On(tt.command, func(hosttest.Call) (host.Result, error) {
				return host.Result{Exit: 2, Stderr: []byte(tt.stderr)}, nil
			})
			err := revert(t.Context(), &h, converge.Undo{Commands: [][]string{strings.Fields(tt.command)}})
			if (err != nil) != tt.wantError {
				t.Errorf("the undo returned %v, want an error: %v", err, tt.wantError)
			}
		})
	}
}
