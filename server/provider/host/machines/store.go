package machines

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/host/files"
)

const requestFile = "request.json"

// Store records a provider's machines in a directory, which several processes may share:
//
//	machines/ID/request.json the launch request
//	locks/ID                 one lock per machine
//	gone/ID                  a tombstone for a terminated machine
type Store struct{ dir string }

// Open returns the store in dir, creating its directories if needed.
func Open(dir string) (*Store, error) {
	s := &Store{dir}
	for _, d := range []string{s.Dir(), s.locksDir(), s.tombstonesDir()} {
		if err := os.MkdirAll(d, 0o700); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// Dir returns the parent of the machines' directories.
func (s *Store) Dir() string { return filepath.Join(s.dir, "machines") }

func (s *Store) locksDir() string      { return filepath.Join(s.dir, "locks") }
func (s *Store) tombstonesDir() string { return filepath.Join(s.dir, "gone") }

// Path is the machine's directory, whether it exists or not.
func (s *Store) Path(id string) string { return filepath.Join(s.Dir(), id) }

// Lock takes the machine's lock, which every change needs.
func (s *Store) Lock(ctx context.Context, id string) (*files.Lock, error) {
	return files.Acquire(ctx, filepath.Join(s.locksDir(), id), nil)
}

// Commit atomically creates the machine's directory with the request in it, by renaming a temporary directory. The temporary name
// contains a dot, so it cannot be mistaken for a machine id.
func (s *Store) Commit(request *provisionrv1.LaunchRequest) error {
	data, err := protojson.Marshal(request)
	if err != nil {
		return err
	}
	dir := s.Path(request.GetMachineId())
	temp := dir + ".tmp"
	if err := os.RemoveAll(temp); err != nil {
		return err
	}
	if err := os.Mkdir(temp, 0o700); err != nil {
		return err
	}
	if err := files.Write(filepath.Join(temp, requestFile), data); err != nil {
		return err
	}
	if err := os.Rename(temp, dir); err != nil {
		return err
	}
	return files.Sync(s.Dir())
}

// Request returns a machine's launch request, or nil if its directory is partly removed. It returns fs.ErrNotExist if there is no
// such machine.
func (s *Store) Request(id string) (*provisionrv1.LaunchRequest, error) {
	if _, err := os.Stat(s.Path(id)); err != nil {
		return nil, err
	}
	data, err := os.ReadFile(filepath.Join(s.Path(id), requestFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err // possibly temporary
	}
	request := new(provisionrv1.LaunchRequest)
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(data, request); err != nil {
		return nil, nil
	}
	return request, nil
}

// Remove removes the machine's directory, and the temporary directory of an interrupted Commit.
func (s *Store) Remove(id string) error {
	return errors.Join(os.RemoveAll(s.Path(id)+".tmp"), os.RemoveAll(s.Path(id)))
}

// tombstoneLimit bounds the number of tombstones. When it is exceeded, the older half is deleted.
const tombstoneLimit = 4096

// MarkTerminated writes a tombstone for the machine, so that a delayed launch cannot recreate it with a join token that may already be
// used. Call it before removing any of the machine's resources.
func (s *Store) MarkTerminated(id string) error {
	if err := os.WriteFile(filepath.Join(s.tombstonesDir(), id), nil, 0o600); err != nil {
		return err
	}
	entries, err := os.ReadDir(s.tombstonesDir())
	if err != nil || len(entries) <= tombstoneLimit {
		return err
	}
	modTimes := map[string]time.Time{}
	for _, e := range entries {
		if info, err := e.Info(); err == nil { // otherwise another process removed it
			modTimes[e.Name()] = info.ModTime()
		}
	}
	oldest := slices.SortedFunc(maps.Keys(modTimes), func(a, b string) int { return modTimes[a].Compare(modTimes[b]) })
	for _, name := range oldest[:len(oldest)/2] {
		if err := os.Remove(filepath.Join(s.tombstonesDir(), name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// CheckNotTerminated returns an Unknown error for a machine that was terminated.
func (s *Store) CheckNotTerminated(id string) error {
	if _, err := os.Stat(filepath.Join(s.tombstonesDir(), id)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return provider.Errorf(provider.Unknown, "machine %s was terminated: it cannot be launched again", id)
}

// IDs returns the machines that have a directory, in order.
func (s *Store) IDs() ([]string, error) {
	entries, err := os.ReadDir(s.Dir())
	var ids []string
	for _, e := range entries {
		if host.ValidID(e.Name()) { // skips uncommitted directories
			ids = append(ids, e.Name())
		}
	}
	return ids, err
}

// RemainingIDs returns the sorted ids of the machines that have a directory in the store or in otherDir.
func (s *Store) RemainingIDs(otherDir string) ([]string, error) {
	left := map[string]bool{}
	for _, dir := range []string{s.Dir(), otherDir} {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			if e.IsDir() && host.ValidID(e.Name()) {
				left[e.Name()] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(left)), nil
}

// List implements provider.Provider's List by calling read for each machine. read must return fs.ErrNotExist for a machine that was
// removed in the meantime.
func (s *Store) List(ctx context.Context, read func(id string) (provider.Instance, error)) iter.Seq2[provider.Instance, error] {
	return func(yield func(provider.Instance, error) bool) {
		ids, err := s.IDs()
		if err := errors.Join(err, ctx.Err()); err != nil {
			yield(provider.Instance{}, provider.Errorf(provider.Unknown, "cannot list machines: %w", err))
			return
		}
		for _, id := range ids {
			instance, err := read(id)
			if errors.Is(err, fs.ErrNotExist) {
				continue
			}
			if err := errors.Join(err, ctx.Err()); err != nil {
				yield(provider.Instance{}, provider.Errorf(provider.Unknown, "cannot list machines: %w", err))
				return
			}
			if !yield(instance, nil) {
				return
			}
		}
	}
}

// Close deletes the store's directories. All machines must have been removed.
func (s *Store) Close() error {
	return errors.Join(os.RemoveAll(s.Dir()), os.RemoveAll(s.locksDir()), os.RemoveAll(s.tombstonesDir()))
}
