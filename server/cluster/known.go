package cluster

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/cluster/ca"
	"github.com/provisionr/provisionr/server/cluster/transport"
	"github.com/provisionr/provisionr/server/state"
)

// knownFile, in DATA/identity, stores the known servers and revoked keys in snapshot format. After a start no other state is available
// until there is a leader, and members must recognize each other to elect one.
const knownFile = "servers"

// leavingGrace is the longest that a removed server stays connected, and leavingCheck how often that is checked.
const leavingGrace, leavingCheck = 10 * time.Second, 250 * time.Millisecond

// loadServers returns the saved server list, or nil if there is none.
func (i *identity) loadServers() (*state.Snapshot, error) {
	data, err := os.ReadFile(filepath.Join(i.dir, knownFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot read the saved server list: %w", err)
	}
	known := state.New()
	if err := known.Restore(bytes.NewReader(data)); err != nil {
		return nil, errs.New(errs.Internal, "cannot read the saved server list: %w", err)
	}
	return known.Read(), nil
}

// saveServers saves the servers of a snapshot for the next start, if they have changed.
func (i *identity) saveServers(s *state.Snapshot) error {
	known := state.New()
	tx := known.Begin()
	for m := range s.Members() {
		tx.Put(m)
	}
	for r := range s.Revocations() {
		tx.Put(r)
	}
	if err := tx.Commit(); err != nil {
		return err
	}
	known.Publish()
	var data bytes.Buffer
	if err := known.Read().Save(&data); err != nil {
		return err
	}
	path := filepath.Join(i.dir, knownFile)
	if before, err := os.ReadFile(path); err == nil && bytes.Equal(before, data.Bytes()) {
		return nil
	}
	return pki.WriteFile(path, data.Bytes())
}

// knownServers decides which servers belong to the cluster. Until the state has caught up after a start, it uses the list saved on
// disk.
type knownServers struct {
	store *state.Store
	// remembered is the server list saved before this start, or nil.
	remembered *state.Snapshot
	// servers returns the names of the Raft configuration. It is called only once current is set.
	servers func() []string
	// current is set, and caughtUp closed, once the state has caught up with the cluster after the start.
	current  atomic.Bool
	caughtUp chan struct{}
	// leavingSince maps the key fingerprint of a removed server to the start of its grace period.
	leavingSince sync.Map
}

// newest returns the newest state that lists the servers, or nil if this member has never had one.
func (r *knownServers) newest() *state.Snapshot {
	if r.current.Load() {
		return r.store.Read()
	}
	return r.remembered
}

// acceptsExpired reports whether to accept a server whose certificate is outside its validity period. Its name and key must match a
// known member; until this member has a server list, any server certified by the cluster is accepted.
func (r *knownServers) acceptsExpired(id pki.ID, cert *x509.Certificate) bool {
	known := r.newest()
	if known == nil {
		return true
	}
	return hasKey(known.Member(id.Name), cert)
}

func (r *knownServers) revoked(cert *x509.Certificate) bool {
	known := r.newest()
	return known != nil && known.Revocation(state.RevokedKey(pki.CertFingerprint(cert))) != nil
}

// removed reports whether a certificate is that of a server whose removal is complete, or that a takeover has left behind.
func (r *knownServers) removed(cert *x509.Certificate) bool {
	if r.revoked(cert) {
		return !r.leaving(cert)
	}
	// A restore cannot revoke the servers that joined after its snapshot. As leaders, they would overwrite the restored log.
	s := r.store.Read()
	id, err := pki.FromCert(cert)
	return err == nil && pki.Takeover(cert) < s.Cluster().GetTakeover().GetId() && !hasKey(s.Member(id.Name), cert)
}

// hasKey reports whether a certificate may be that of a member, which may be nil.
func hasKey(m *provisionrv1.Member, cert *x509.Certificate) bool {
	return m != nil && (m.GetKeyFingerprint() == "" || m.GetKeyFingerprint() == pki.CertFingerprint(cert))
}

// memberAddresses returns the member address of each server, by its name.
func memberAddresses(s *state.Snapshot) map[string]string {
	addresses := map[string]string{}
	for m := range s.Members() {
		addresses[m.GetMetadata().GetName()] = m.GetRaftAddress()
	}
	return addresses
}

// leaving reports whether a server has just lost its record but is still in the Raft configuration. It must stay connected, because
// it may be the one that completes the removal. Otherwise a cluster of two would never have a majority again.
func (r *knownServers) leaving(cert *x509.Certificate) bool {
	id, err := pki.FromCert(cert)
	if err != nil || !r.current.Load() || !r.revoked(cert) || !slices.Contains(r.unrecordedServers(), id.Name) {
		return false
	}
	since, _ := r.leavingSince.LoadOrStore(pki.CertFingerprint(cert), time.Now())
	return time.Since(since.(time.Time)) < leavingGrace
}

// unrecordedServers returns the servers of the Raft configuration that have no Member record.
func (r *knownServers) unrecordedServers() []string {
	return slices.DeleteFunc(r.servers(), func(name string) bool { return r.store.Read().Member(name) != nil })
}

// admits returns an error unless cert belongs to a member. A removed server gets the permanent error Denied. An unknown server gets the
// retryable error Unavailable, because it may have just joined.
func (r *knownServers) admits(cert *x509.Certificate) error {
	id, err := pki.FromCert(cert)
	if err != nil {
		return err
	}
	if r.removed(cert) {
		return errs.New(errs.Denied, "server %s was removed from the cluster", id.Name)
	}
	// Without any state, accept every server that the cluster certified.
	if snapshot := r.store.Read(); snapshot.Cluster() != nil && snapshot.Member(id.Name) == nil && !r.leaving(cert) {
		return errs.New(errs.Unavailable, "server %q is not a member as far as this server knows", id.Name)
	}
	return nil
}

// trust decides which authorities this member trusts, and secures its connections with the other members.
type trust struct {
	id    *identity
	ca    *ca.CA
	known *knownServers
}

// roots returns the trusted authorities: those in the state or, until that is current enough, those saved with the identity.
func (t *trust) roots() []*x509.Certificate {
	if roots := t.ca.Roots(); len(roots) > 0 && !t.outdated() {
		return roots
	}
	return t.id.store.Roots()
}

// outdated reports whether the CAs saved on disk include a newer one than the state, which has not caught up yet. That state comes from
// a snapshot, and trusting only its CAs would lock out the servers that have the rest of the log.
func (t *trust) outdated() bool {
	newest := func(roots []*x509.Certificate) (begins int64) {
		for _, root := range roots {
			begins = max(begins, root.NotBefore.Unix())
		}
		return begins
	}
	return !t.known.current.Load() && newest(t.ca.Roots()) < newest(t.id.store.Roots())
}

func (t *trust) serverTLS() (*tls.Config, error) {
	return pki.ServerTLS(pki.ServerConfig{
		Certificate: t.id.store.Certificate, Roots: t.roots, Cluster: t.id.cluster, Clients: []pki.Kind{pki.Server}, Late: t.known.acceptsExpired,
		Protocols: []string{transport.ProtocolRaft, transport.ProtocolGRPC},
	})
}

func (t *trust) clientTLS(name, protocol string) (*tls.Config, error) {
	return pki.ClientTLS(pki.ClientConfig{
		Certificate: t.id.store.Certificate, Roots: t.roots, Cluster: t.id.cluster, Name: name, Late: t.known.acceptsExpired,
		Protocols: []string{protocol},
	})
}
