package programs

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/linux"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Dir is where programs are, below the host's root.
const Dir = "/usr/local/lib/provisionr"

const (
	hashDigits = 12
	// maxSize bounds a program in bytes.
	maxSize = 256 << 20
	// stallTimeout is how long a server may send nothing.
	stallTimeout = 30 * time.Second
)

// validName accepts up to 63 lower-case letters, digits and hyphens, starting with a letter.
func validName(name string) bool {
	for i, c := range []byte(name) {
		letter := 'a' <= c && c <= 'z'
		digitOrHyphen := ('0' <= c && c <= '9') || c == '-'
		if !letter && (i == 0 || !digitOrHyphen) {
			return false
		}
	}
	return name != "" && len(name) <= 63
}

// Fetcher streams a program from an offset on. Next returns io.EOF at the end.
type Fetcher interface {
	Fetch(ctx context.Context, r *agentv1.FetchRequest) (next func() (*agentv1.FetchResponse, error), err error)
}

// Store downloads Provisionr's binaries from the servers, verifies them by SHA-256 and keeps them in Dir. It is safe for concurrent
// use.
type Store struct {
	host    *host.Host
	fetcher Fetcher
	mu      sync.Mutex
	// verified holds the state of each file when its hash was checked, because hashing is slow.
	verified map[string]fileStamp
}

// fileStamp detects a changed file even if its size and mtime were restored (stat(2)).
type fileStamp struct {
	inode        uint64
	size         int64
	mtime, ctime int64
}

// New returns the store of a host. With a nil fetcher, only stored programs are available.
func New(h *host.Host, f Fetcher) *Store {
	return &Store{host: h, fetcher: f, verified: make(map[string]fileStamp)}
}

// Path is where a program is kept.
func Path(name string, sha []byte) string {
	return path.Join(Dir, name+"-"+hex.EncodeToString(sha)[:hashDigits])
}

// For returns the programs that a desired state names.
func (s *Store) For(d *desired.State) desired.Programs {
	return statePrograms{s, d.Machine.GetPrograms()}
}

type statePrograms struct {
	*Store
	hashes map[string][]byte
}

// Program returns the path of the named program for this machine's architecture, and downloads it first if necessary.
func (n statePrograms) Program(ctx context.Context, name string) (string, error) {
	sha, ok := n.hashes[name+"/"+runtime.GOARCH]
	if !ok {
		return "", errs.New(errs.NotFound, "cannot get program %s: no server has it for %s", name, runtime.GOARCH).
			WithHint("put provisionr-%s-%s beside the agents on the servers", name, runtime.GOARCH)
	}
	return n.Get(ctx, name, sha)
}

// Get returns the path of the program with the hash, and fetches it if it is not there yet or damaged.
func (s *Store) Get(ctx context.Context, name string, sha []byte) (string, error) {
	if !validName(name) || len(sha) != sha256.Size {
		return "", errs.New(errs.Invalid, "cannot get program %q: its name or hash is not valid", name)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	to := Path(name, sha)
	if s.hasProgram(to, sha) {
		return to, nil
	}
	if s.fetcher == nil {
		return "", errs.New(errs.Unavailable, "cannot get program %s: there is no server to ask", name)
	}
	if err := s.fetch(ctx, to, sha); err != nil {
		return "", fmt.Errorf("cannot get program %s: %w", name, err)
	}
	return to, nil
}

// hasProgram reports whether the program is there and has the hash. The caller holds the lock.
func (s *Store) hasProgram(name string, sha []byte) bool {
	info, err := os.Stat(filepath.Join(s.host.Root, name))
	if err != nil {
		return false
	}
	var now fileStamp
	if sys, ok := info.Sys().(*syscall.Stat_t); ok {
		now = fileStamp{sys.Ino, sys.Size, linux.Mtime(sys).UnixNano(), linux.Ctime(sys).UnixNano()}
	}
	if was, ok := s.verified[name]; ok && was == now {
		return true
	}
	sum, err := Sum(s.host, name)
	if err != nil || !bytes.Equal(sum, sha) {
		return false
	}
	s.verified[name] = now
	return true
}

// Sum is the SHA-256 of a file.
func Sum(h *host.Host, name string) ([]byte, error) {
	f, err := os.Open(filepath.Join(h.Root, name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return nil, err
	}
	return sum.Sum(nil), nil
}

// fetch starts or resumes a download, and renames the file into place once its hash matches.
func (s *Store) fetch(ctx context.Context, to string, sha []byte) (err error) {
	if err := s.host.MkdirAll(Dir, 0o755); err != nil {
		return err
	}
	part := filepath.Join(s.host.Root, to+".part")
	f, err := os.OpenFile(part, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	h := sha256.New()
	offset, err := io.Copy(h, f)
	if err != nil {
		return err
	}
	if err := s.receive(ctx, f, h, sha, uint64(offset)); err != nil {
		// Discard a partial file that is too long or that fills the disk. After other errors it can be resumed.
		if errs.Is(err, errs.Invalid) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
			err = errors.Join(err, os.Remove(part))
		}
		return err
	}
	if !bytes.Equal(h.Sum(nil), sha) {
		return errors.Join(errs.New(errs.Internal, "the download does not have the hash %x", sha), os.Remove(part))
	}
	if err := errors.Join(f.Chmod(0o755), f.Sync()); err != nil {
		return err
	}
	return os.Rename(part, filepath.Join(s.host.Root, to))
}

func (s *Store) receive(ctx context.Context, f *os.File, h hash.Hash, sha []byte, offset uint64) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(stallTimeout, func() { cancel(errs.New(errs.Timeout, "nothing was sent for %s", stallTimeout)) })
	defer stalled.Stop()
	next, err := s.fetcher.Fetch(ctx, &agentv1.FetchRequest{Sha256: sha, Offset: offset})
	if err != nil {
		return err
	}
	for {
		m, err := next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return errors.Join(context.Cause(ctx), errs.FromRPC(err))
		}
		stalled.Reset(stallTimeout)
		if offset += uint64(len(m.Data)); offset > maxSize || m.Size > maxSize {
			return errs.New(errs.Invalid, "larger than %d bytes", maxSize)
		}
		if _, err := f.Write(m.Data); err != nil {
			return err
		}
		h.Write(m.Data)
	}
}

// Prune removes a program's complete and partial files, except those with the given base names.
func (s *Store) Prune(name string, keep ...string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	found, err := filepath.Glob(filepath.Join(s.host.Root, Dir, name+"-"+"????????????*"))
	if err != nil {
		return err
	}
	var failed []error
	for _, path := range found {
		base := filepath.Base(path)
		digits := base[len(name)+1:][:hashDigits]
		if _, err := hex.DecodeString(digits); err != nil || slices.Contains(keep, base) {
			continue
		}
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			failed = append(failed, err)
		}
	}
	return errors.Join(failed...)
}
