//go:build machine

package qemu

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/host/files"
)

// The provider reports the right state through repeated launches, server restarts, QEMU exits and a host reboot.
func TestMachineStateAcrossRestartsAndCrashes(t *testing.T) {
	s := newFixture(t)
	first := s.launch(s.p, s.request(1))
	before := s.record(1)
	restarted := s.open()
	if again := s.launch(restarted, s.request(1)); again != first {
		t.Errorf("a restarted provider has %+v instead of %+v", again, first)
	}
	if state := s.states()[machineID(1)]; state != provider.Running || s.record(1).Process != before.Process {
		t.Errorf("after the restart it is %s with %+v, want running with %+v", state, s.record(1), before)
	}

	// QEMU runs as the machine's own user, without new privileges and under seccomp.
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", before.Process.PID))
	uidLine := fmt.Sprintf("Uid:\t%[1]d\t%[1]d\t%[1]d\t%[1]d", host.IDBase(machineID(1)))
	for _, want := range []string{uidLine, "NoNewPrivs:\t1", "Seccomp:\t2"} {
		if err != nil || !strings.Contains(string(status), want) {
			t.Errorf("QEMU's process status lacks %q: %v\n%s", want, err, status)
		}
	}

	t.Run("another process has its pid", func(t *testing.T) {
		path := filepath.Join(s.p.Machines.Path(machineID(1)), recordFile)
		other := before
		other.Process.PID = os.Getpid()
		if err := files.WriteJSON(path, other); err != nil {
			t.Fatal(err)
		}
		if state := s.states()[machineID(1)]; state != provider.Stopped {
			t.Errorf("the machine is %s, want stopped", state)
		}
		if err := files.WriteJSON(path, before); err != nil {
			t.Fatal(err)
		}
	})

	t.Run("killed", func(t *testing.T) {
		if err := unix.Kill(before.Process.PID, unix.SIGKILL); err != nil {
			t.Fatal(err)
		}
		s.waitFor(1, provider.Stopped, 30*time.Second)
		if i := s.launch(restarted, s.request(1)); i.State != provider.Stopped {
			t.Errorf("a killed machine was started again: %+v", i)
		}
		if _, err := restarted.Console(t.Context(), machineID(1), ""); err != nil {
			t.Errorf("console of a stopped machine: %v", err)
		}
	})

	t.Run("ended by itself", func(t *testing.T) {
		s.launch(s.p, s.request(2))
		_, err := queryQMP(t.Context(), s.p.Machines.Path(machineID(2)), func(m *monitor) (struct{}, error) {
			return struct{}{}, m.execute("quit", nil)
		})
		if err != nil {
			t.Fatal(err)
		}
		s.waitFor(2, provider.Stopped, 30*time.Second)
	})

	t.Run("interrupted before its first instruction", func(t *testing.T) {
		s.launch(s.p, s.request(3))
		r := s.record(3)
		r.Started = false
		if err := files.WriteJSON(filepath.Join(s.p.Machines.Path(machineID(3)), recordFile), r); err != nil {
			t.Fatal(err)
		}
		if state := s.states()[machineID(3)]; state != provider.Starting {
			t.Errorf("the machine is %s, want starting", state)
		}
		if i := s.launch(restarted, s.request(3)); i.State != provider.Running || s.record(3).Process != r.Process {
			t.Errorf("the repeated launch gave %+v with %+v, want the same process running", i, s.record(3))
		}
	})

	t.Run("the host boots", func(t *testing.T) {
		s.launch(s.p, s.request(4))
		r, disk := s.record(4), filepath.Join(s.p.Machines.Path(machineID(4)), rootDisk)
		before, err := os.Stat(disk)
		if err := errors.Join(err, unix.Kill(r.Process.PID, unix.SIGKILL)); err != nil {
			t.Fatal(err)
		}
		s.waitFor(4, provider.Stopped, 30*time.Second)
		r.Process.Boot = "the one before"
		if err := files.WriteJSON(filepath.Join(s.p.Machines.Path(machineID(4)), recordFile), r); err != nil {
			t.Fatal(err)
		}
		s.run()
		s.waitFor(4, provider.Running, 30*time.Second)
		if after, err := os.Stat(disk); err != nil || !os.SameFile(before, after) {
			t.Errorf("the restarted machine does not have its original disk: %v", err)
		}
		if state := s.states()[machineID(1)]; state != provider.Stopped {
			t.Errorf("the machine that was killed earlier is %s, want stopped", state)
		}
	})

	// Terminate is idempotent and removes everything.
	for n := 1; n <= 4; n++ {
		for range 2 {
			if err := restarted.Terminate(t.Context(), machineID(n), ""); err != nil {
				t.Error(err)
			}
		}
		if _, err := os.Stat("/sys/class/net/" + s.p.linkName(machineID(n))); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the tap of a terminated machine is left: %v", err)
		}
	}
	if states := s.states(); len(states) != 0 {
		t.Errorf("after termination: got %v, want no machines", states)
	}
}

func (s *fixture) record(n int) record {
	s.t.Helper()
	var r record
	if err := files.ReadJSON(filepath.Join(s.p.Machines.Path(machineID(n)), recordFile), &r); err != nil {
		s.t.Fatal(err)
	}
	return r
}

// TestOwnImage boots and restarts a user's image that is given by path. The image is a boot sector that writes to the serial port.
func TestOwnImage(t *testing.T) {
	s := newFixtureWithoutImage(t)
	disk := make([]byte, 1<<20)
	copy(disk, bootSector("own image"))
	path := filepath.Join(t.TempDir(), "disk.img")
	if err := os.WriteFile(path, disk, 0o600); err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(disk)
	request := s.request(1)
	request.Request.Image = &provisionrv1.Image{Url: path, Sha256: hex.EncodeToString(sum[:])}
	request.Request.Os = &provisionrv1.OperatingSystem{Distribution: "rocky", Release: "9"}
	cached := filepath.Join(s.p.fetcher.Dir, hex.EncodeToString(sum[:]))
	t.Cleanup(func() {
		if err := os.Remove(cached); err != nil {
			t.Error(err)
		}
	})
	waitForBoots := func(times int) {
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
			console, err := s.p.Console(t.Context(), machineID(1), "")
			if err != nil {
				t.Fatal(err)
			}
			if strings.Count(console, "own image") == times {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("it did not boot %d times: %q", times, console)
			}
		}
	}
	s.launch(s.p, request)
	waitForBoots(1)
	if err := s.p.Restart(t.Context(), machineID(1), ""); err != nil {
		t.Fatal(err)
	}
	waitForBoots(2)
}

// bootSector is a PC's boot sector that writes a text to the first serial port and halts.
func bootSector(text string) []byte {
	code := []byte{
		0xfa,       // cli
		0x31, 0xc0, // xor ax, ax
		0x8e, 0xd8, // mov ds, ax
		0xbe, 0x17, 0x7c, // mov si, 0x7c17: the text
		0xba, 0xf8, 0x03, // mov dx, 0x3f8
		0xfc,       // cld
		0xac,       // next: lodsb
		0x84, 0xc0, // test al, al
		0x74, 0x03, // jz halt
		0xee,       // out dx, al
		0xeb, 0xf8, // jmp next
		0xf4,       // halt: hlt
		0xeb, 0xfd, // jmp halt
	}
	sector := make([]byte, 512)
	copy(sector, code)
	copy(sector[0x17:], text)
	sector[510], sector[511] = 0x55, 0xaa
	return sector
}
