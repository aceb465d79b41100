//go:build linux

package transfer

import (
	"crypto/tls"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/host"
)

// newPlainPair returns a pair that copies plain paths, which are below /data on both machines.
func newPlainPair(t *testing.T, paths ...string) *pair {
	p := newPair(t)
	for _, j := range []Job{p.oldMachine, p.replacement} {
		j.Order.Paths, j.Order.PlainPaths = nil, paths
	}
	return p
}

func (p *pair) expectNone(name string) {
	p.t.Helper()
	if _, err := os.Lstat(p.to + "/" + name); err == nil {
		p.t.Errorf("the replacement has %s", name)
	}
}

// rewriteUnnoticed changes a file on the old machine, but neither its size nor its mtime.
func (p *pair) rewriteUnnoticed(name, content string) {
	info, err := os.Stat(p.from + "/" + name)
	check(p.t, err)
	p.write(name, content)
	check(p.t, os.Chtimes(p.from+"/"+name, time.Time{}, info.ModTime()))
}

// Safeguard: A copy changes nothing beside the paths that it is asked for.
func TestPlainPathsAreCopiedExactly(t *testing.T) {
	for name, used := range map[string]uint64{"small": 0, "large": noticeableBytes} {
		t.Run(name, func(t *testing.T) {
			p := newPlainPair(t, "/data/db", "/data/new/deep", "/data/my 100% notes")
			p.old.usage, p.new.usage = fixed(host.Usage{Bytes: used}), fixed(host.Usage{MaxBytes: used})
			check(t, os.Mkdir(p.from+"/db", 0o700), os.MkdirAll(p.from+"/new/deep", 0o700), os.Mkdir(p.to+"/db", 0o755))
			check(t, os.WriteFile(p.to+"/db/sample", nil, 0o600), os.WriteFile(p.to+"/beside", []byte("its own"), 0o600))
			files := []string{"db/table", "new/deep/table", "my 100% notes"}
			for _, file := range append(files, "private") {
				p.write(file, "early")
			}
			check(t, p.attempt(firstPass))
			for _, file := range files {
				p.rewriteUnnoticed(file, "later")
			}
			check(t, p.attempt(finalPass))
			for _, file := range files {
				p.expect(file, "later")
			}
			p.expect("beside", "its own")
			p.expectNone("db/sample")
			p.expectNone("private")
			if mode := stat(t, p.to).Mode & 0o777; mode != 0o755 {
				t.Errorf("the directory above the paths has the mode %o, want 755", mode)
			}
		})
	}
}

func TestPlainPathMayBeMissing(t *testing.T) {
	p := newPlainPair(t, "/data/journal", "/data/unused")
	p.write("journal", "early")
	check(t, p.attempt(firstPass), os.Remove(p.from+"/journal"), p.attempt(finalPass))
	p.expectNone("journal")
	p.expectNone("unused")
}

// Safeguard: The old machine serves a file without the others in its directory.
func TestFileIsServedAlone(t *testing.T) {
	p := newPlainPair(t, "/data/notes")
	p.write("notes", "public")
	p.write("private", "secret")
	p.connected(func(r Rsync) {
		check(t, r.newPass(p.replacement).ask(t.Context(), request{Path: "/data/notes"}, func(conn *tls.Conn, _ answer) error {
			args := append(options[:len(options):len(options)], "holder::data/", p.to+"/")
			return runRsync(t.Context(), conn, args, func(cmd *exec.Cmd, socket *os.File) { cmd.ExtraFiles = []*os.File{socket} })
		}))
	})
	p.expect("notes", "public")
	p.expectNone("private")
}

// Safeguard: A path that both machines mount from a server is not copied onto itself.
func TestSharedPathIsLeftAlone(t *testing.T) {
	p := newPlainPair(t, "/data")
	p.write("table", "rows")
	p.old.usage, p.new.usage = fixed(host.Usage{Remote: true}), fixed(host.Usage{Remote: true})
	check(t, p.attempt(firstPass), p.attempt(finalPass))
	p.expectNone("table")
	p.old.usage = fixed(host.Usage{})
	check(t, p.attempt(firstPass))
	p.expect("table", "rows")
}
