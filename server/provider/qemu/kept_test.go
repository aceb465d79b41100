//go:build machine

package qemu

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// TestKeptDisk checks that a kept disk's data survives the replacement of its machine. It boots three machines of one slot in turn.
// Each increments a counter on the disk and prints it to the console.
func TestKeptDisk(t *testing.T) {
	s := newFixtureWithoutImage(t)
	s.p.grace = shutdownPoll // These guests ignore the power button, and must be terminated anyway.
	path := filepath.Join(t.TempDir(), "disk.img")
	image := make([]byte, 1<<20)
	copy(image, countingSector())
	if err := os.WriteFile(path, image, 0o600); err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(image)
	t.Cleanup(func() {
		if err := os.Remove(filepath.Join(s.p.fetcher.Dir, hex.EncodeToString(sum[:]))); err != nil {
			t.Error(err)
		}
	})
	request := func(n int) provider.LaunchRequest {
		r := s.request(n)
		r.Request.Slot, r.Request.KeptDisks = "db-1", []uint32{1}
		r.Request.Image = &provisionrv1.Image{Url: path, Sha256: hex.EncodeToString(sum[:])}
		r.Request.Hardware.Disks = []*provisionrv1.Disk{{SizeGib: 1, Keep: true}, {SizeGib: 1}}
		return r
	}
	for n, want := range []string{"count 1.", "count 2.", "count 3."} {
		s.launch(s.p, request(n+1))
		if _, err := s.open().Launch(t.Context(), request(9)); provider.KindOf(err) != provider.Held {
			t.Errorf("launching a second machine with the same disk: got %v, want %s", err, provider.Held)
		}
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
			console, err := s.p.Console(t.Context(), machineID(n+1), "")
			if err != nil || time.Now().After(deadline) {
				t.Fatalf("machine %d said %q, %v; want %q", n+1, console, err, want)
			}
			if strings.Contains(console, want) {
				break
			}
		}
		if err := s.p.Terminate(t.Context(), machineID(n+1), ""); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.p.DeleteKeptDisk(t.Context(), "db-1/1"); err != nil {
		t.Error(err)
	}
}

// countingSector is a PC's boot sector that reads the first sector of the second disk, adds one to its first byte, writes it back
// and prints the sum, as a digit, on the first serial port.
func countingSector() []byte {
	code := []byte{
		0xfa,       // cli
		0x31, 0xc0, // xor ax, ax
		0x8e, 0xd8, // mov ds, ax
		0x8e, 0xc0, // mov es, ax
		0x8e, 0xd0, // mov ss, ax
		0xbc, 0x00, 0x7c, // mov sp, 0x7c00
		0xfb,             // sti
		0xb8, 0x01, 0x02, // mov ax, 0x0201: read one sector
		0xe8, 0x1f, 0x00, // call disk
		0xfe, 0x06, 0x00, 0x7e, // inc byte [0x7e00]
		0xb8, 0x01, 0x03, // mov ax, 0x0301: write it
		0xe8, 0x15, 0x00, // call disk
		0xa0, 0x00, 0x7e, // mov al, [0x7e00]
		0x00, 0x06, 0x56, 0x7c, // add [0x7c56], al: the digit
		0xbe, 0x50, 0x7c, // mov si, 0x7c50: the text
		0xba, 0xf8, 0x03, // mov dx, 0x3f8
		0xac,       // next: lodsb
		0x84, 0xc0, // test al, al
		0x74, 0x0f, // jz halt
		0xee,       // out dx, al
		0xeb, 0xf8, // jmp next
		0xbb, 0x00, 0x7e, // disk: mov bx, 0x7e00
		0xb9, 0x01, 0x00, // mov cx, 1: the first sector
		0xba, 0x81, 0x00, // mov dx, 0x81: of the second disk
		0xcd, 0x13, // int 0x13
		0xc3,       // ret
		0xf4,       // halt: hlt
		0xeb, 0xfd, // jmp halt
	}
	sector := make([]byte, 512)
	copy(sector, code)
	copy(sector[0x50:], "count 0.")
	sector[510], sector[511] = 0x55, 0xaa
	return sector
}
