package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/state/seal"
)

// identity is a server's keys, certificate and cluster membership, as stored in the identity/ folder of its data directory (DATA).
type identity struct {
	dir   string
	store *pki.Store
	seal  *seal.MemberKey
	// fingerprint identifies the key of the member's certificates to the other members.
	fingerprint string
	// member is nil until the server belongs to a cluster.
	member *memberID
	// cluster is the cluster's ID. It is set before the server accepts connections, which during a bootstrap is before member is set.
	cluster string
}

// memberID is the content of DATA/identity/member.json. Writing it is the last step of becoming a member.
type memberID struct {
	Cluster string `json:"cluster"`
	Name    string `json:"name"`
}

func identityDir(dataDir string) string { return filepath.Join(dataDir, "identity") }

func raftDir(dataDir string) string { return filepath.Join(dataDir, "raft") }

func openIdentity(dir string) (*identity, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, errs.New(errs.Internal, "cannot make the identity directory: %w", err)
	}
	store, err := pki.OpenStore(dir)
	if err != nil {
		return nil, err
	}
	key, err := seal.OpenMemberKey(filepath.Join(dir, "sealing.key"))
	if err != nil {
		return nil, err
	}
	fingerprint, err := pki.Fingerprint(store.Key().Public())
	if err != nil {
		return nil, err
	}
	id := &identity{dir: dir, store: store, seal: key, fingerprint: fingerprint}
	data, err := os.ReadFile(id.file())
	if err == nil {
		// A mark left by a crash would let a later bootstrap delete the log.
		err = id.clearBootstrapMark()
	}
	if errors.Is(err, fs.ErrNotExist) {
		return id, nil
	}
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot read this server's identity: %w", err)
	}
	id.member = &memberID{}
	if err := json.Unmarshal(data, id.member); err != nil || id.member.Cluster == "" || id.member.Name == "" {
		return nil, errs.New(errs.Internal, "cannot read %s: it does not name a cluster and a member", id.file()).
			WithHint("restore the file from a backup, or remove the data directory and rejoin the cluster")
	}
	id.cluster = id.member.Cluster
	return id, nil
}

func (i *identity) file() string { return filepath.Join(i.dir, "member.json") }

// bootstrapMark is a file that exists while a cluster is being created.
func (i *identity) bootstrapMark() string { return filepath.Join(i.dir, "beginning") }

// markBootstrap marks the data written from now on as incomplete, until saveMembership is called.
func (i *identity) markBootstrap() error { return pki.WriteFile(i.bootstrapMark(), nil) }

func (i *identity) bootstrapping() bool {
	_, err := os.Stat(i.bootstrapMark())
	return err == nil
}

func (i *identity) clearBootstrapMark() error {
	if err := os.Remove(i.bootstrapMark()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return errs.New(errs.Internal, "cannot finish creating the cluster: %w", err)
	}
	return nil
}

// saveMembership stores the certificate and completes a join or bootstrap.
func (i *identity) saveMembership(w memberID, chain, roots []byte) error {
	if err := i.store.Put(chain, roots); err != nil {
		return err
	}
	data, err := json.Marshal(w)
	if err != nil {
		return errs.New(errs.Internal, "cannot write this server's identity: %w", err)
	}
	if err := pki.WriteFile(i.file(), append(data, '\n')); err != nil {
		return err
	}
	i.member = &w
	return i.clearBootstrapMark()
}

// removedMark is the file of DATA/identity that keeps a removed server from starting again. It is empty, or contains the takeover that
// has superseded the server's cluster.
const removedMark = "removed"

// markRemoved writes the mark. by is nil if the server's own cluster has removed it.
func (i *identity) markRemoved(by *agentv1.Takeover) error {
	data, err := proto.Marshal(by)
	if err != nil {
		return err
	}
	return pki.WriteFile(filepath.Join(i.dir, removedMark), data)
}

// supersededBy returns the takeover that has stopped this server, or nil.
func (i *identity) supersededBy() *agentv1.Takeover {
	data, _ := os.ReadFile(filepath.Join(i.dir, removedMark))
	if t := (&agentv1.Takeover{}); proto.Unmarshal(data, t) == nil && t.GetId() != 0 {
		return t
	}
	return nil
}

// clearRemoved lets a removed server start again, after it has recreated the cluster.
func (i *identity) clearRemoved() error {
	if err := os.Remove(filepath.Join(i.dir, removedMark)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return errs.New(errs.Internal, "cannot clear the server's removal mark: %w", err)
	}
	return nil
}

// Removed reports whether the server of a data directory was removed from its cluster: it does not start any more.
func Removed(dataDir string) bool {
	_, err := os.Stat(filepath.Join(identityDir(dataDir), removedMark))
	return err == nil
}

// LockFile, in the data directory, is locked by a running member and holds its process id.
const LockFile = "lock"

// Lock keeps a second process out of the data directory.
func Lock(dir string) (unlock func(), err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, errs.New(errs.Internal, "cannot make the data directory: %w", err)
	}
	f, err := os.OpenFile(filepath.Join(dir, LockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot lock the data directory: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, errs.New(errs.Conflict, "cannot start: another process runs on %s", dir).
			WithHint("stop it, or give another --data")
	}
	// Record the pid so that the process can be found. Errors are ignored: the write fails on a full disk, and the Raft log reports
	// that problem with a better message.
	if f.Truncate(0) == nil {
		_, _ = fmt.Fprintln(f, os.Getpid())
	}
	return sync.OnceFunc(func() { f.Close() }), nil
}
