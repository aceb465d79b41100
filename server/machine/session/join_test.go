package session

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

func TestJoin(t *testing.T) {
	m := startServer(t, nil)
	id := m.log.launch(t, "zk", 1)
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // The same key may try again until its first session.
		resp, err := m.joinWith(t, id, token(id, 1), key)
		if err != nil {
			t.Fatal(err)
		}
		certs, err := pki.ParseCerts(resp.GetCertificate())
		if err != nil {
			t.Fatal(err)
		}
		if who, err := pki.FromCert(certs[0]); err != nil || who != (pki.ID{Cluster: clusterID, Kind: pki.Agent, Name: id}) {
			t.Errorf("certificate of %v, error %v, want this agent's identity", who, err)
		}
		trust := resp.GetTrust()
		if !slices.Equal(trust.GetEndpoints(), []string{"10.88.0.1:7444"}) || trust.GetClusterId() != clusterID || len(trust.GetRoots()) == 0 || trust.GetVersion() == 0 {
			t.Errorf("trust %v, want the endpoint, cluster ID, roots and a version", trust)
		}
		if since := time.Since(resp.GetServerTime().AsTime()); since < 0 || since > time.Minute {
			t.Errorf("server's time is %v off", since)
		}
	}
	fingerprint, err := pki.Fingerprint(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	if got := m.log.store.Read().Machine(id).GetStatus(); got.GetKeyFingerprint() != fingerprint || got.GetCertificateSerial() == "" {
		t.Errorf("status %v, want the key's fingerprint and a serial", got)
	}
}

func TestJoinRefused(t *testing.T) {
	m := startServer(t, nil)
	id, gone := m.log.launch(t, "zk", 1), m.log.launch(t, "zk", 2)
	m.log.setPhase(t, gone, provisionrv1.Phase_PHASE_TERMINATING)
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		name, id, token string
		kind            errs.Kind
	}{
		{"foreign token", id, "secret of another", errs.Unauthenticated},
		{"token of another machine", id, token(gone, 1), errs.Unauthenticated},
		{"token of another attempt", id, token(id, 2), errs.Unauthenticated},
		{"unknown machine", "m-none", token("m-none", 1), errs.Denied},
		{"deleted machine", gone, token(gone, 1), errs.Denied},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			_, err := m.joinWith(t, tt.id, tt.token, key)
			if !errs.Is(err, tt.kind) {
				t.Fatalf("error %v of kind %s, want %s", err, errs.KindOf(err), tt.kind)
			}
			if !strings.Contains(err.Error(), tt.id) {
				t.Errorf("error %q does not name the machine", err)
			}
			if log := m.logs.String(); !strings.Contains(log, tt.id) || !strings.Contains(log, string(tt.kind)) {
				t.Errorf("not logged: %s", log)
			}
			if strings.Contains(err.Error()+m.logs.String(), tt.token) {
				t.Error("the token is shown")
			}
		})
	}
	if _, err := m.dial(t, nil, "127.0.0.1").Join(t.Context(), &agentv1.JoinRequest{MachineId: id, Token: token(id, 1), Attempt: 1, Csr: []byte("junk")}); !errs.Is(errs.FromRPC(err), errs.Invalid) {
		t.Errorf("broken csr: %v, want Invalid", err)
	}
}

// A machine with kept disks cannot join until the provider's launch has returned, because only then are the disks attached.
func TestJoinAwaitsDisks(t *testing.T) {
	m := startServer(t, nil)
	id := m.log.launch(t, "zk", 1, 2) // Slot zk-1, with disk 2 kept.
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.joinWith(t, id, token(id, 1), key); !errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), "disks") {
		t.Errorf("before the launch has returned: %v", err)
	}
	m.log.setPhase(t, id, provisionrv1.Phase_PHASE_BOOTING)
	if _, err := m.joinWith(t, id, token(id, 1), key); err != nil {
		t.Errorf("thereafter: %v", err)
	}
}

func TestTokenIsUsedUp(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	if !m.log.store.Read().Machine(a.id).GetStatus().GetSessionSeen() {
		t.Error("the first session is not recorded")
	}
	if _, err := m.joinWith(t, a.id, token(a.id, 1), a.key); !errs.Is(err, errs.Denied) || !strings.Contains(err.Error(), "used") {
		t.Errorf("error %v, want Denied because the token is used", err)
	}
}

// After a restore, a machine that joined after the snapshot is accepted, unless its certificate is from an earlier launch attempt.
func TestJoinedAfterSnapshot(t *testing.T) {
	m := startServer(t, nil)
	connect := func(id string, issued time.Time) error {
		key, err := pki.NewKey()
		if err != nil {
			t.Fatal(err)
		}
		cert, err := m.ca.Authority.Issue(pki.Leaf{ID: pki.ID{Cluster: clusterID, Kind: pki.Agent, Name: id}, Key: key.Public(), TTL: pki.AgentTTL}, issued)
		if err != nil {
			t.Fatal(err)
		}
		a := &fakeAgent{t: t, id: id, cert: &tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}}
		_, err = a.connect(m, "127.0.0.1", "boot-1")
		return err
	}
	now := time.Now()
	once, twice := m.log.launch(t, "zk", 1), m.log.launch(t, "zk", 2)
	m.log.mustCommit(t, &raftlogv1.Command{Kind: &raftlogv1.Command_BeginLaunch{BeginLaunch: &raftlogv1.BeginLaunch{
		Launch: &provisionrv1.LaunchRequest{MachineId: twice, Attempt: 2}, Deadline: timestamppb.New(now.Add(time.Hour)),
	}}})
	if err := connect(once, now); !errs.Is(err, errs.Denied) {
		t.Errorf("before any restore: %v, want Denied", err)
	}
	m.log.mustCommit(t, &raftlogv1.Command{Kind: &raftlogv1.Command_BeginIncarnation{BeginIncarnation: &raftlogv1.BeginIncarnation{Incarnation: 2}}})
	if err := connect(once, now.Add(-time.Hour)); err != nil {
		t.Errorf("after the restore: %v", err)
	}
	if err := connect(once, now); !errs.Is(err, errs.Denied) {
		t.Errorf("a second key: %v, want Denied", err)
	}
	if err := connect(twice, now.Add(-time.Hour)); !errs.Is(err, errs.Denied) {
		t.Errorf("of an earlier attempt: %v, want Denied", err)
	}
	if err := connect(twice, time.Now()); err != nil {
		t.Errorf("of the present attempt: %v", err)
	}
}

// A join token that is used with a second key has been copied, so the machine is quarantined: neither key may connect.
func TestSecondKeyQuarantines(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	other, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.joinWith(t, a.id, token(a.id, 1), other); !errs.Is(err, errs.Denied) {
		t.Fatalf("error %v, want Denied", err)
	}
	if err := a.waitForEnd(); !errs.Is(err, errs.Denied) || !strings.Contains(err.Error(), "quarantined") {
		t.Errorf("the running session ended with %v", err)
	}
	if _, err := a.connect(m, "127.0.0.1", "boot-1"); !errs.Is(err, errs.Denied) {
		t.Errorf("a quarantined machine connects: %v, want Denied", err)
	}
	if got := eventReasons(m.log.store.Read()); !slices.Contains(got, "MachineQuarantined") {
		t.Errorf("events %v, want MachineQuarantined", got)
	}
}

func TestRenew(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	id := pki.ID{Cluster: clusterID, Kind: pki.Agent, Name: a.id}
	other, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	day := 24 * time.Hour
	tests := []struct {
		name string
		ttl  time.Duration
		swap bool
		kind errs.Kind
	}{
		{"in time", time.Hour, false, ""},
		{"ended yesterday", -day, false, ""},
		{"ended too long ago", -31 * day, false, errs.Unavailable}, // TLS refuses it: to the client the connection breaks.
		{"another key in the request", time.Hour, true, errs.Denied},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			key := a.key
			if tt.swap {
				key = other
			}
			csr, err := pki.NewCSR(key)
			if err != nil {
				t.Fatal(err)
			}
			resp, err := m.dial(t, m.certificate(t, id, a.key, tt.ttl), "127.0.0.1").Renew(t.Context(), &agentv1.RenewRequest{Csr: csr})
			if kind := errs.KindOf(errs.FromRPC(err)); kind != tt.kind {
				t.Fatalf("error %v of kind %q, want %q", err, kind, tt.kind)
			}
			if err != nil {
				return
			}
			cert, err := pki.TLSCertificate(resp.GetCertificate(), a.key)
			if err != nil || pki.Expired(cert.Leaf, time.Now()) {
				t.Fatalf("certificate %v, error %v", cert, err)
			}
			if got := m.log.store.Read().Machine(a.id).GetStatus().GetCertificateSerial(); got != pki.Serial(cert.Leaf) {
				t.Errorf("recorded serial %s, issued %s", got, pki.Serial(cert.Leaf))
			}
		})
	}
	t.Run("key of nobody", func(t *testing.T) {
		csr, err := pki.NewCSR(other)
		if err != nil {
			t.Fatal(err)
		}
		_, err = m.dial(t, m.certificate(t, id, other, time.Hour), "127.0.0.1").Renew(t.Context(), &agentv1.RenewRequest{Csr: csr})
		if !errs.Is(errs.FromRPC(err), errs.Denied) {
			t.Errorf("error %v, want Denied", err)
		}
	})
}

func TestSessionRefused(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	id := pki.ID{Cluster: clusterID, Kind: pki.Agent, Name: a.id}
	right := a.cert
	t.Run("ended certificate", func(t *testing.T) {
		a.cert = m.certificate(t, id, a.key, -time.Minute)
		if _, err := a.connect(m, "127.0.0.1", "b"); !errs.Is(err, errs.Unauthenticated) {
			t.Errorf("error %v, want Unauthenticated", err)
		}
	})
	t.Run("no certificate", func(t *testing.T) {
		a.cert = nil
		if _, err := a.connect(m, "127.0.0.1", "b"); !errs.Is(err, errs.Unauthenticated) {
			t.Errorf("error %v, want Unauthenticated", err)
		}
	})
	t.Run("a user's certificate with the machine's name and key", func(t *testing.T) {
		a.cert = m.certificate(t, pki.ID{Cluster: clusterID, Kind: pki.User, Name: a.id}, a.key, time.Hour)
		if _, err := a.connect(m, "127.0.0.1", "b"); err == nil {
			t.Error("no error")
		}
	})
	t.Run("deleted machine", func(t *testing.T) {
		a.cert = right
		m.log.setPhase(t, a.id, provisionrv1.Phase_PHASE_TERMINATING)
		if _, err := a.connect(m, "127.0.0.1", "b"); !errs.Is(err, errs.Denied) {
			t.Errorf("error %v, want Denied", err)
		}
	})
}

func TestClonedIdentity(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	clone := *a
	a.mustConnect(m)
	if _, err := clone.connect(m, "127.0.0.2", "boot-2"); !errs.Is(err, errs.Denied) || !strings.Contains(err.Error(), "quarantined") {
		t.Errorf("the clone: %v", err)
	}
	if err := a.waitForEnd(); !errs.Is(err, errs.Denied) {
		t.Errorf("the original: %v, want Denied", err)
	}
	m.eventually(t, "quarantine", func(s *state.Snapshot) bool {
		return strings.Contains(s.Machine(a.id).GetStatus().GetQuarantined(), "cloned identity")
	})
	if _, ids := m.Sessions(); len(ids) != 0 {
		t.Errorf("sessions %v, want none", ids)
	}
}

// The Hub rejects the certificates of users and servers itself, because the TLS configuration that normally does so comes from its
// caller.
func TestHubIdentifiesOnlyAgents(t *testing.T) {
	m := startServer(t, nil)
	for kind, want := range map[pki.Kind]errs.Kind{pki.Agent: "", pki.User: errs.Denied, pki.Server: errs.Denied} {
		cert := m.certificate(t, pki.ID{Cluster: clusterID, Kind: kind, Name: "m-1"}, nil, time.Hour)
		info := credentials.TLSInfo{State: tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert.Leaf}}}
		if _, _, err := m.identify(peer.NewContext(t.Context(), &peer.Peer{AuthInfo: info})); errs.KindOf(err) != want {
			t.Errorf("%s: got %v, want %q", kind, err, want)
		}
	}
}
