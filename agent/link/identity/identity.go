package identity

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	stateFile = "state.json"
	// maxEndpoints bounds the endpoints of a trust bundle.
	maxEndpoints = 64
)

// Config of an Identity.
type Config struct {
	Host host.Host
	// Dir is the directory of key, certificate and trust below the host's root. Default: /var/lib/provisionr-agent/identity.
	Dir string
	// Logger is required.
	Logger *slog.Logger
}

// Identity is the machine's key and certificate, and its trust bundle (the root certificates and the servers' endpoints), all stored on
// disk. It is safe for concurrent use.
type Identity struct {
	config    Config
	bootstrap *Bootstrap
	id        pki.ID
	store     *pki.Store
	clock     clock

	mu       sync.Mutex
	state    state
	takeover *agentv1.Takeover
	sessions tls.ClientSessionCache
}

// state is kept in JSON beside key and certificate.
type state struct {
	ClusterID string `json:"cluster_id"`
	MachineID string `json:"machine_id"`
	// Attempt is the launch attempt whose token obtained the certificate.
	Attempt uint32 `json:"attempt"`
	// TrustTakeover, TrustVersion and Endpoints come from the newest trust bundle. Its roots are stored with the certificate.
	TrustTakeover int64    `json:"trust_takeover,omitempty"`
	TrustVersion  uint64   `json:"trust_version"`
	Endpoints     []string `json:"endpoints"`
	// ClockOffset is the servers' time less the machine's, in nanoseconds.
	ClockOffset time.Duration `json:"clock_offset_ns"`
}

// Open loads the identity, and generates the key if there is none. If the bootstrap file has a token for another machine or cluster, the
// disk was reused, and Open starts a new identity.
func Open(c Config) (*Identity, error) {
	if c.Logger == nil {
		return nil, errs.New(errs.Internal, "cannot open identity: a logger is required")
	}
	c.Dir = cmp.Or(c.Dir, "/var/lib/provisionr-agent/identity")
	data, err := c.Host.ReadFile(cloudinit.BootstrapPath)
	if err != nil {
		return nil, errs.New(errs.NotFound, "cannot read bootstrap file: %w", err).
			WithHint("cloud-init writes %s at first boot; see /var/log/cloud-init-output.log", cloudinit.BootstrapPath)
	}
	b, err := ParseBootstrap(data)
	if err != nil {
		return nil, err
	}
	i := &Identity{config: c, bootstrap: b, sessions: tls.NewLRUClientSessionCache(maxEndpoints)}
	if err := i.loadState(); err != nil {
		return nil, err
	}
	i.loadTakeover()
	if i.store, err = pki.OpenStore(i.dir()); err != nil {
		return nil, err
	}
	if !i.Joined() {
		return i, nil
	}
	return i, scrubToken(c.Host)
}

func (i *Identity) dir() string { return filepath.Join(i.config.Host.Root, i.config.Dir) }

func (i *Identity) loadState() error {
	data, err := i.config.Host.ReadFile(filepath.Join(i.config.Dir, stateFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return errs.New(errs.Internal, "cannot read identity: %w", err)
	}
	if err == nil && json.Unmarshal(data, &i.state) != nil {
		// The key and certificate are in other files, and the servers send the rest again.
		i.config.Logger.Warn("the identity's state is damaged: using the bootstrap file instead", "file", stateFile)
		i.state = state{}
	}
	b := i.bootstrap
	otherMachine := i.state.MachineID != b.MachineID || i.state.ClusterID != b.ClusterID
	// A join token for another machine or cluster means that this disk was reused.
	if i.state.MachineID != "" && b.Token != "" && otherMachine {
		i.config.Logger.Warn("bootstrap file belongs to another machine: starting a new identity", "old", i.state.MachineID, "new", b.MachineID)
		if err := os.RemoveAll(i.dir()); err != nil {
			return errs.New(errs.Internal, "cannot remove old identity: %w", err)
		}
		i.state = state{}
	}
	if i.state.MachineID == "" {
		i.state.MachineID, i.state.ClusterID = b.MachineID, b.ClusterID
	}
	i.id = pki.ID{Cluster: i.state.ClusterID, Kind: pki.Agent, Name: i.state.MachineID}
	if !i.id.Valid() {
		return errs.New(errs.Invalid, "cannot use identity %q: cluster or machine id is not of the expected form", i.id)
	}
	i.clock.offset = i.state.ClockOffset
	return nil
}

// MachineID is the id of the machine.
func (i *Identity) MachineID() string { return i.id.Name }

// Joined reports whether the machine has a certificate and no unused token of another attempt.
func (i *Identity) Joined() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	if _, err := i.store.Certificate(); err != nil {
		return false
	}
	return i.bootstrap.Token == "" || i.bootstrap.Attempt == i.state.Attempt
}

// Endpoints returns the server endpoints of the newest trust bundle, followed by any others in the bootstrap file. Each group is shuffled.
func (i *Identity) Endpoints() []string {
	i.mu.Lock()
	known := slices.Clone(i.state.Endpoints)
	i.mu.Unlock()
	rest := slices.DeleteFunc(slices.Clone(i.bootstrap.AgentEndpoints), func(e string) bool { return slices.Contains(known, e) })
	for _, list := range [][]string{known, rest} {
		rand.Shuffle(len(list), func(a, b int) { list[a], list[b] = list[b], list[a] })
	}
	return append(known, rest...)
}

// JoinRequest is the request that trades the token for a certificate.
func (i *Identity) JoinRequest(agentVersion string) (*agentv1.JoinRequest, error) {
	b := i.bootstrap
	if b.Token == "" {
		return nil, errs.New(errs.Unauthenticated, "cannot join: the one-time token was used, and there is no certificate").
			WithHint("have an operator re-admit the machine, or delete it: its pool replaces it")
	}
	csr, err := pki.NewCSR(i.store.Key())
	if err != nil {
		return nil, err
	}
	return &agentv1.JoinRequest{MachineId: b.MachineID, Token: b.Token, Attempt: b.Attempt, Csr: csr, AgentVersion: agentVersion}, nil
}

// RenewRequest is the request for a new certificate for the same key.
func (i *Identity) RenewRequest() (*agentv1.RenewRequest, error) {
	csr, err := pki.NewCSR(i.store.Key())
	if err != nil {
		return nil, err
	}
	return &agentv1.RenewRequest{Csr: csr}, nil
}

// Accept saves and then uses the certificate in a server's response, and scrubs the join token. sent is the time of the request.
func (i *Identity) Accept(r *agentv1.JoinResponse, sent time.Time) error {
	chain, err := pki.TLSCertificate(r.Certificate, i.store.Key())
	if err != nil {
		return err
	}
	if id, err := pki.FromCert(chain.Leaf); err != nil || id != i.id {
		return errs.New(errs.Internal, "cannot accept certificate: it is not for %s", i.id)
	}
	if r.ServerTime != nil {
		i.Observe(r.ServerTime.AsTime(), sent)
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	roots := r.Trust.GetRoots()
	next := i.state
	// Keep the current roots if the response has no trust bundle, or an older one.
	if r.Trust == nil || i.compareTrust(r.Trust) < 0 {
		roots = pki.EncodeCerts(i.store.Roots()...)
	} else if err := i.applyTrust(&next, r.Trust); err != nil {
		return err
	}
	if err := i.store.Put(r.Certificate, roots); err != nil {
		return err
	}
	next.Attempt = i.bootstrap.Attempt
	if err := i.save(next); err != nil {
		return err
	}
	// A resumed TLS session would still present the old certificate.
	i.sessions = tls.NewLRUClientSessionCache(maxEndpoints)
	return scrubToken(i.config.Host)
}

// SetTrust saves and then uses a trust bundle, unless the current one is at least as new.
func (i *Identity) SetTrust(t *agentv1.Trust) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	if t == nil || i.compareTrust(t) <= 0 {
		return nil
	}
	cert, err := i.store.Certificate()
	if err != nil {
		return err
	}
	next := i.state
	if err := i.applyTrust(&next, t); err != nil {
		return err
	}
	if slices.Equal(next.Endpoints, i.state.Endpoints) && bytes.Equal(t.Roots, pki.EncodeCerts(i.store.Roots()...)) {
		i.state = next // Only the version changed. It is saved with the next write.
		return nil
	}
	chain, err := encodeChain(cert)
	if err != nil {
		return err
	}
	if err := i.store.Put(chain, t.Roots); err != nil {
		return err
	}
	return i.save(next)
}

func (i *Identity) applyTrust(next *state, t *agentv1.Trust) error {
	if t.ClusterId != i.id.Cluster {
		return errs.New(errs.Internal, "cannot accept trust bundle: it belongs to cluster %q", t.ClusterId)
	}
	if len(t.Endpoints) == 0 || len(t.Endpoints) > maxEndpoints {
		return errs.New(errs.Internal, "cannot accept trust bundle: it has %d endpoints", len(t.Endpoints))
	}
	next.TrustTakeover, next.TrustVersion, next.Endpoints = t.GetTakeover().GetId(), t.Version, slices.Clone(t.Endpoints)
	return checkEndpoints(t.Endpoints)
}

// save writes the state and makes it current. The caller holds mu.
func (i *Identity) save(next state) error {
	data, err := json.MarshalIndent(next, "", "  ")
	if err != nil {
		return errs.New(errs.Internal, "cannot encode identity: %w", err)
	}
	if err := pki.WriteFile(filepath.Join(i.dir(), stateFile), append(data, '\n')); err != nil {
		return err
	}
	i.state = next
	return nil
}
