package cluster

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/cluster/consensus"
	"github.com/provisionr/provisionr/server/cluster/transport"
	"github.com/provisionr/provisionr/server/state"
)

// Offline is a stopped member whose data directory is open for repair.
type Offline struct {
	// Name of the member, and id of its cluster.
	Name, Cluster string

	id   *identity
	disk *consensus.Disk
	// release unlocks the data directory.
	release func()
}

// OpenOffline locks and loads the data directory of a stopped member.
func OpenOffline(dir string, logger *slog.Logger) (*Offline, error) {
	if err := checkIdentity(identityDir(dir)); err != nil {
		return nil, err
	}
	unlock, err := Lock(dir)
	if err != nil {
		return nil, err
	}
	o := &Offline{release: unlock}
	if o.id, err = openIdentity(identityDir(dir)); err == nil {
		o.Name, o.Cluster = o.id.member.Name, o.id.member.Cluster
		o.disk, err = consensus.OpenDisk(raftDir(dir), logger)
	}
	if err != nil {
		unlock()
		return nil, err
	}
	return o, nil
}

// checkIdentity fails unless dir holds a member's identity.
func checkIdentity(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, "member.json")); err != nil {
		return errs.New(errs.NotFound, "cannot find a server that belongs to a cluster: %w", err).
			WithHint("name its data directory with --data; a server belongs to a cluster once it has created or joined one")
	}
	return nil
}

// Close unlocks the data directory.
func (o *Offline) Close() error {
	err := o.disk.Close()
	o.release()
	return err
}

// LastChange returns the index and time of the member's last change. A higher index means more complete data.
func (o *Offline) LastChange() (index uint64, written time.Time) {
	return o.disk.State().Read().Version().GetIndex(), o.disk.Written()
}

// Pools returns the pools that the member knows of.
func (o *Offline) Pools() []*provisionrv1.Pool { return slices.Collect(o.disk.State().Read().Pools()) }

// Others are the names of the other members.
func (o *Offline) Others() []string { return othersOf(o.disk.State().Read(), o.Name) }

func othersOf(s *state.Snapshot, self string) []string {
	var names []string
	for m := range s.Members() {
		if name := m.GetMetadata().GetName(); name != self {
			names = append(names, name)
		}
	}
	return names
}

// Superseded reports whether the member has stopped because its cluster was rebuilt elsewhere.
func (o *Offline) Superseded() bool { return o.id.supersededBy() != nil }

// Running describes the other members that answer at their recorded address.
func (o *Offline) Running(ctx context.Context) []string {
	others := memberAddresses(o.disk.State().Read())
	delete(others, o.Name)
	return running(ctx, o.Cluster, others)
}

// running describes those of the named addresses at which a server of the cluster answers.
func running(ctx context.Context, cluster string, addresses map[string]string) (found []string) {
	ctx, cancel := context.WithTimeout(ctx, strayTimeout)
	defer cancel()
	// The certificate is not verified, because the cluster may have replaced its authority since. Nothing is sent, and a false answer
	// can only cause a refusal.
	dialer := tls.Dialer{Config: &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, NextProtos: []string{transport.ProtocolGRPC}}}
	var mu sync.Mutex
	var group sync.WaitGroup
	for name, address := range addresses {
		group.Go(func() {
			conn, err := dialer.DialContext(ctx, "tcp", address)
			if err != nil {
				return
			}
			defer conn.Close()
			if id, err := pki.FromCert(conn.(*tls.Conn).ConnectionState().PeerCertificates[0]); err == nil && id.Cluster == cluster {
				mu.Lock()
				defer mu.Unlock()
				found = append(found, name+" at "+address)
			}
		})
	}
	group.Wait()
	slices.Sort(found)
	return found
}

// GoAlone makes this member the cluster's only one, using its local state. The others are removed.
func (o *Offline) GoAlone() error {
	s := o.disk.State()
	// The lost servers know this one, and ask it when they return. A restore that awaits its confirmation still does so.
	takeover := &provisionrv1.Takeover{Confirmed: timestamppb.Now()}
	if cluster := s.Read().Cluster(); state.Unconfirmed(cluster) {
		takeover = proto.CloneOf(cluster.GetTakeover())
	}
	return o.recreate(s, takeover, fmt.Sprintf("server %s goes on alone; removed: %s", o.Name, strings.Join(o.Others(), ", ")))
}

// recreate starts a new log from a state, with this member as the only server. It gives the takeover its ID and server.
func (o *Offline) recreate(from *state.Store, takeover *provisionrv1.Takeover, message string) error {
	self := from.Read().Member(o.Name)
	if self == nil {
		return errs.New(errs.Conflict, "%s is not a member of the cluster in this data", o.Name)
	}
	// Only the clock can order two restores that know nothing of each other.
	known := max(from.Read().Cluster().GetTakeover().GetId(), o.id.supersededBy().GetId())
	takeover.Id, takeover.Server = max(time.Now().UnixNano(), known+1), o.Name
	founded, err := o.disk.Found(self, from, takeover, event.ClusterRecovered.New(message))
	if err != nil {
		return err
	}
	return errors.Join(o.id.saveServers(founded), o.id.clearRemoved())
}

// Export returns a linearizable snapshot, and the files of the identity that decrypts its secrets: the two inputs of [Restore].
func (m *Member) Export() (snapshot []byte, identity map[string][]byte, err error) {
	var saved bytes.Buffer
	if err := m.Node.SaveSnapshot(&saved); err != nil {
		return nil, nil, err
	}
	// For a few seconds after a restore, a server may lack the data key. Its backup could not be restored.
	if err := checkCanDecrypt(m.id, m.config.Store.Read()); err != nil {
		return nil, nil, err
	}
	identity = map[string][]byte{}
	for _, name := range identityFiles {
		if identity[name], err = os.ReadFile(filepath.Join(m.id.dir, name)); err != nil {
			return nil, nil, err
		}
	}
	return saved.Bytes(), identity, nil
}

// Restore recreates a cluster from a snapshot, in a data directory that has none. To decrypt the secrets it needs the identity
// directory, from, of a server that was a member at the time. It returns that server's name, under which the new one must run.
//
// It is refused while one of the snapshot's servers runs, unless it is a trial: a cluster that can only be looked at.
func Restore(ctx context.Context, dir, from string, snapshot io.Reader, trial bool, logger *slog.Logger) (name string, err error) {
	saved := state.New()
	if err := saved.Restore(snapshot); err != nil {
		return "", errs.New(errs.Invalid, "cannot restore: %w", err).WithHint("the file must be one that `provisionr cluster snapshot save` wrote")
	}
	if err := checkIdentity(from); err != nil {
		return "", err
	}
	id, err := openIdentity(from)
	if err != nil {
		return "", err
	}
	if err := checkCanDecrypt(id, saved.Read()); err != nil {
		return "", err
	}
	takeover := &provisionrv1.Takeover{Trial: trial}
	if !trial {
		takeover.FormerServers = memberAddresses(saved.Read())
	}
	if found := running(ctx, id.cluster, takeover.FormerServers); len(found) > 0 {
		return "", errs.New(errs.Conflict, "cannot restore while servers of the cluster are running: %s", strings.Join(found, ", ")).
			WithHint("use `provisionr cluster snapshot restore` if the cluster works, and `provisionr server recover` if it has lost its " +
				"majority; to try out the backup, add --trial; to replace these servers, stop them")
	}
	undo, err := copyIdentity(from, dir)
	if err != nil {
		return "", err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, undo())
		}
	}()
	o, err := OpenOffline(dir, logger)
	if err != nil {
		return "", err
	}
	message := fmt.Sprintf("server %s recreated the cluster from a snapshot of entry %d; removed: %s", o.Name,
		saved.Read().Version().GetIndex(), strings.Join(othersOf(saved.Read(), o.Name), ", "))
	err = o.recreate(saved, takeover, message)
	return o.Name, errors.Join(err, o.Close())
}

// checkCanDecrypt rejects an identity that cannot decrypt the secrets of a snapshot, and names those that can.
func checkCanDecrypt(id *identity, saved *state.Snapshot) error {
	var able []string
	for m := range saved.Members() {
		name := m.GetMetadata().GetName()
		if saved.SealedKey().GetWrapped()[name] == nil {
			continue
		}
		if id.member.Name == name && slices.Equal(m.GetSealingKey(), id.seal.Public()) {
			return nil
		}
		able = append(able, name)
	}
	return errs.New(errs.Conflict, "the identity in %s cannot open the snapshot", id.dir).
		WithHint("give the folder identity from the data directory, or a backup, of one of: %s", strings.Join(able, ", "))
}

// identityFiles are the files that make up a member's identity.
var identityFiles = []string{"key.pem", "cert.pem", "roots.pem", "sealing.key", "member.json"}

// copyIdentity copies an identity into a data directory that has no cluster. Undo removes the copy and any log created since.
func copyIdentity(from, dir string) (undo func() error, err error) {
	to, log := identityDir(dir), raftDir(dir)
	if _, err := os.Stat(log); err == nil {
		return nil, errs.New(errs.Conflict, "%s holds the data of a cluster", dir).
			WithHint("if the data is intact, use `provisionr server recover`; otherwise move %s away first", log)
	}
	if here, err := os.Stat(to); err == nil {
		if there, err := os.Stat(from); err == nil && os.SameFile(here, there) {
			return func() error { return os.RemoveAll(log) }, nil
		}
		return nil, errs.New(errs.Conflict, "%s holds a server already", dir).
			WithHint("to restore as that server, leave out --identity; otherwise name a directory that does not exist with --data")
	}
	undo = func() error { return errors.Join(os.RemoveAll(log), os.RemoveAll(to)) }
	if err := os.MkdirAll(to, 0o700); err != nil {
		return nil, errs.New(errs.Internal, "cannot make the identity directory: %w", err)
	}
	// member.json comes last, because it marks the identity as complete.
	for _, file := range identityFiles {
		data, err := os.ReadFile(filepath.Join(from, file))
		if err == nil {
			err = pki.WriteFile(filepath.Join(to, file), data)
		}
		if err != nil {
			return nil, errors.Join(errs.New(errs.Internal, "cannot copy the identity: %w", err), undo())
		}
	}
	return undo, nil
}
