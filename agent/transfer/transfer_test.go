//go:build linux

package transfer

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/need"
	"github.com/provisionr/provisionr/e2e/support/porttest"
	"github.com/provisionr/provisionr/internal/pki"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// fakeFilesystems implements Filesystems with functions that a test can replace.
type fakeFilesystems struct {
	usage        func() host.Usage
	freeze, thaw func() error
}

func (d *fakeFilesystems) Usage(string) (host.Usage, error)     { return d.usage(), nil }
func (d *fakeFilesystems) Freeze(context.Context, string) error { return d.freeze() }
func (d *fakeFilesystems) Thaw(context.Context, string) error   { return d.thaw() }

func fixed(u host.Usage) func() host.Usage { return func() host.Usage { return u } }

func identity(t testing.TB) (func() (*tls.Certificate, error), string) {
	a, err := pki.NewAuthority("test", time.Now())
	check(t, err)
	cert := &tls.Certificate{Certificate: [][]byte{a.Cert.Raw}, PrivateKey: a.Key}
	return func() (*tls.Certificate, error) { return cert, nil }, pki.CertFingerprint(a.Cert)
}

func check(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// A pair is the two sides of a disk's move: the old machine, which has the data in the directory from, and its replacement, which
// copies it to the directory to.
type pair struct {
	t                       testing.TB
	from, to                string
	old, new                fakeFilesystems
	oldMachine, replacement Job
	// sent counts the bytes from the old machine. The connection breaks once, after limit bytes, if that is set.
	sent  atomic.Int64
	limit int64
	// warning is the first that either side has given.
	warning atomic.Value
}

func newPair(t *testing.T) *pair {
	t.Parallel()
	return newSerialPair(t)
}

func newSerialPair(t testing.TB) *pair {
	need.Program(t, "rsync")
	p := &pair{t: t, from: t.TempDir() + "/data", to: t.TempDir() + "/data"}
	p.old = fakeFilesystems{usage: fixed(host.Usage{}), freeze: func() error { return nil }, thaw: func() error { return nil }}
	p.new = p.old
	converged := make(chan struct{})
	close(converged)
	p.oldMachine = Job{Order: &agentv1.Copy{Paths: []string{"/data"}}, Address: "127.0.0.1", Converged: converged}
	p.replacement = Job{Order: &agentv1.Copy{Paths: []string{"/data"}, Receives: true, From: "127.0.0.1"}, Converged: converged}
	p.oldMachine.Certificate, p.replacement.Order.PeerKey = identity(t)
	p.replacement.Certificate, p.oldMachine.Order.PeerKey = identity(t)
	p.oldMachine.Checksums, p.replacement.Checksums = NewChecksums(), NewChecksums()
	p.oldMachine.Checksums.processes, p.replacement.Checksums.processes = "/proc/self", "/proc/self" // The host may hide others.
	for _, j := range []*Job{&p.oldMachine, &p.replacement} {
		j.Warn, j.Logger = func(message string) { p.warning.CompareAndSwap(nil, message) }, slog.New(slog.DiscardHandler)
	}
	check(t, os.Mkdir(p.from, 0o750), os.Mkdir(p.to, 0o755))
	return p
}

func (p *pair) write(name, content string) {
	check(p.t, os.WriteFile(filepath.Join(p.from, name), []byte(content), 0o600))
}

func (p *pair) expect(name, content string) {
	p.t.Helper()
	if got, err := os.ReadFile(filepath.Join(p.to, name)); err != nil || string(got) != content {
		p.t.Errorf("%s has %.40q (%v), want %.40q", name, got, err, content)
	}
}

// connected runs the old machine's side, and calls f with the replacement's side. They are connected through a relay that counts bytes.
func (p *pair) connected(f func(Rsync)) {
	ctx, cancel := context.WithCancel(p.t.Context())
	sender := Rsync{Filesystems: &p.old, Plain: &p.old, Root: filepath.Dir(p.from), Port: int(porttest.Reserve(p.t)), quietFor: time.Nanosecond}
	relay, err := net.Listen("tcp", "127.0.0.1:0")
	check(p.t, err)
	var all sync.WaitGroup
	defer all.Wait()
	defer relay.Close()
	defer cancel()
	all.Go(func() { _ = sender.Run(ctx, p.oldMachine) })
	all.Go(func() {
		for in, err := relay.Accept(); err == nil; in, err = relay.Accept() {
			out, err := net.Dial("tcp", sender.endpoint("127.0.0.1"))
			for err != nil && ctx.Err() == nil { // The old machine may not listen yet.
				out, err = net.Dial("tcp", sender.endpoint("127.0.0.1"))
			}
			if err != nil {
				return
			}
			var from io.Reader = out
			if p.limit > 0 {
				from, p.limit = io.LimitReader(out, p.limit), 0
			}
			all.Go(func() { _, _ = io.Copy(out, in); _ = out.(*net.TCPConn).CloseWrite() })
			all.Go(func() { n, _ := io.Copy(in, from); p.sent.Add(n); _, _ = in.Close(), out.Close() })
		}
	})
	f(Rsync{Filesystems: &p.new, Plain: &p.new, Root: filepath.Dir(p.to), Port: relay.Addr().(*net.TCPAddr).Port})
}

// The passes of a copy. The first runs while the old machine's services are up, and the final one after they have stopped.
const firstPass, finalPass = 0, 1

// attempt runs firstPass or finalPass of the copy, without retries.
func (p *pair) attempt(final int64) (err error) {
	p.oldMachine.Order.Final, p.replacement.Order.Final, p.replacement.Report = final, final, func(*agentv1.CopyProgress) {}
	p.connected(func(r Rsync) {
		err = r.newPass(p.replacement).attempt(p.t.Context())
	})
	return err
}

func stat(t *testing.T, path string) (is syscall.Stat_t) {
	t.Helper()
	check(t, syscall.Lstat(path, &is))
	return is
}

// The attribute that maps numeric IDs to account names must not be copied, because the IDs differ between the machines.
func TestEachSideKeepsItsRecordOfOwners(t *testing.T) {
	p := newPair(t)
	need.Available(t, "attributes that only root can set", unix.Setxattr(p.from, host.OwnersAttribute, []byte("old"), 0))
	check(t, unix.Setxattr(p.to, host.OwnersAttribute, []byte("new"), 0), p.attempt(firstPass), p.attempt(finalPass))
	got := make([]byte, 3)
	if _, err := unix.Getxattr(p.to, host.OwnersAttribute, got); string(got) != "new" {
		t.Errorf("the replacement has the record %q (%v), want its own", got, err)
	}
}

// An agent of 0.4.0 asks for all attributes. Once upgraded, it would take the old machine's IDs for those of its own files.
func TestOlderAgentGetsNoRecordOfOwners(t *testing.T) {
	p := newSerialPair(t)
	defer func(current []string) { options = current }(options)
	options = slices.DeleteFunc(slices.Clone(options), func(option string) bool { return strings.HasPrefix(option, "--filter") })
	need.Available(t, "attributes that only root can set", unix.Setxattr(p.from, host.OwnersAttribute, []byte("old"), 0))
	check(t, p.attempt(firstPass), p.attempt(finalPass))
	if _, err := unix.Getxattr(p.to, host.OwnersAttribute, nil); !errors.Is(err, unix.ENODATA) {
		t.Errorf("reading the replacement's record returns %v, want ENODATA", err)
	}
}

func TestFiltersOfAttributesHideNoFiles(t *testing.T) {
	p := newPair(t)
	p.write("system.db", "rows")
	check(t, p.attempt(firstPass))
	p.expect("system.db", "rows")
}

func TestKeepsAttributes(t *testing.T) {
	p := newPair(t)
	p.write("table", "rows")
	table, sparse := p.from+"/table", p.from+"/sparse"
	p.write("sparse", "head")
	// The entries of acl(5): the owner, user 4321, the group, the mask, others.
	const anyone = "\xff\xff\xff\xff"
	attributes := map[string]string{"user.note": "kept", "system.posix_acl_access": "\x02\x00\x00\x00" + "\x01\x00\x06\x00" + anyone +
		"\x02\x00\x04\x00\xe1\x10\x00\x00" + "\x04\x00\x00\x00" + anyone + "\x10\x00\x04\x00" + anyone + "\x20\x00\x00\x00" + anyone}
	for name, value := range attributes {
		check(t, unix.Setxattr(table, name, []byte(value), 0))
	}
	if os.Geteuid() == 0 {
		check(t, os.Chown(table, 4321, 4322))
	}
	check(t, os.Truncate(sparse, 16<<20), syscall.Chmod(sparse, 0o4750), os.Link(table, p.from+"/same"), os.Symlink("/etc/hosts", p.from+"/link"))
	check(t, syscall.Mkfifo(p.from+"/pipe", 0o600), os.WriteFile(p.to+"/stray", nil, 0o600))

	check(t, p.attempt(firstPass), p.attempt(finalPass))

	p.expect("table", "rows")
	for _, name := range []string{"", "/table", "/same", "/sparse", "/link", "/pipe"} {
		want, got := stat(t, p.from+name), stat(t, p.to+name)
		if got.Mode != want.Mode || got.Uid != want.Uid || got.Gid != want.Gid || got.Mtim != want.Mtim || got.Nlink != want.Nlink {
			t.Errorf("%q is %+v, want %+v", name, got, want)
		}
	}
	for name, want := range attributes {
		got := make([]byte, 100)
		if n, err := unix.Getxattr(p.to+"/table", name, got); err != nil || string(got[:n]) != want {
			t.Errorf("%s is %q (%v), want %q", name, got, err, want)
		}
	}
	if got := stat(t, p.to+"/sparse"); got.Size != 16<<20 || got.Blocks*512 > 1<<20 {
		t.Errorf("the sparse file has %d bytes in %d blocks, want 16 MiB in few", got.Size, got.Blocks)
	}
	if target, err := os.Readlink(p.to + "/link"); target != "/etc/hosts" {
		t.Errorf("the link leads to %q (%v), want /etc/hosts", target, err)
	}
	if _, err := os.Lstat(p.to + "/stray"); err == nil {
		t.Error("a file that the old machine lacks is left")
	}
}

func TestFinalPassBringsChanges(t *testing.T) {
	p := newPair(t)
	p.write("a", "same")
	p.write("log", "one")
	check(t, os.Link(p.from+"/a", p.from+"/b"), p.attempt(firstPass), os.Remove(p.from+"/b"))
	p.write("b", "same")
	p.write("log", "two")
	check(t, p.attempt(finalPass))
	p.expect("log", "two")
	p.expect("b", "same")
	if stat(t, p.to+"/a").Ino == stat(t, p.to+"/b").Ino {
		t.Error("a hard link that was broken on the old machine is left")
	}
}

func TestResumesAfterBrokenConnection(t *testing.T) {
	p := newPair(t)
	const size = 8 << 20
	content := make([]byte, size)
	rand.Read(content)
	p.write("large", string(content))
	p.limit = size * 3 / 4
	var last *agentv1.CopyProgress
	p.replacement.Report = func(c *agentv1.CopyProgress) { last = c }
	p.connected(func(r Rsync) { r.newPass(p.replacement).complete(t.Context()) })
	p.expect("large", string(content))
	if sent := p.sent.Load(); !last.GetDone() || sent > size*5/4 {
		t.Errorf("progress %v after %d bytes, want done after little more than %d", last, sent, size)
	}
}

// corrupt changes the replacement's copy of a file, but neither its size nor its time.
func (p *pair) corrupt(name string) error {
	info, err := os.Stat(filepath.Join(p.to, name))
	check(p.t, err, os.WriteFile(filepath.Join(p.to, name), bytes.Repeat([]byte("x"), int(info.Size())), 0))
	return os.Chtimes(filepath.Join(p.to, name), time.Time{}, info.ModTime())
}

// Safeguard: The next pass of a kept disk's copy repairs a corrupted file.
func TestRepairsCorruptedCopy(t *testing.T) {
	p := newPair(t)
	p.write("table", "rows")
	check(t, p.attempt(firstPass), p.corrupt("table"), p.attempt(finalPass))
	p.expect("table", "rows")
}

func TestFinalPassReportsFailures(t *testing.T) {
	for name, c := range map[string]struct {
		with func(*pair)
		want string
	}{
		"a disk that corrupts": {func(p *pair) { p.new.freeze = func() error { return p.corrupt("table") } }, "still differs"},
		"a writer":             {func(p *pair) { p.old.freeze = func() error { return errors.New("busy") } }, "on the old machine: busy"},
		"running services":     {func(p *pair) { p.oldMachine.Converged = nil }, errEarly.Error()},
		"too little space":     {func(p *pair) { p.old.usage = fixed(host.Usage{Bytes: 3 << 20}) }, "it has 3 MiB of data"},
		"another path":         {func(p *pair) { p.oldMachine.Order.Paths = []string{"/other"} }, "not among the paths"},
		"another replacement":  {func(p *pair) { p.replacement.Certificate, _ = identity(p.t) }, "does not answer"},
		"another old machine":  {func(p *pair) { p.oldMachine.Certificate, _ = identity(p.t) }, "not the other machine"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t)
			p.write("table", "rows")
			c.with(p)
			if err := p.attempt(finalPass); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

func TestBackoffForgetsOnlyAnOutageThatHasEnded(t *testing.T) {
	for earlier, want := range map[time.Duration]time.Duration{time.Millisecond: firstRetry, time.Hour: lastRetry} {
		var b backoff
		for range 20 {
			b.next(earlier)
		}
		if got := b.next(time.Hour); got != want {
			t.Errorf("after failed attempts of %s, the pause after a long one is %s, want %s", earlier, got, want)
		}
	}
}
