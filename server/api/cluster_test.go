package api

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/cluster/ca"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/cluster/transport"
	"github.com/provisionr/provisionr/server/state/seal"
)

// newServer returns the certificate request, sealing key and member record of a server that is about to join.
func newServer(t *testing.T, name string) (csr []byte, key *seal.MemberKey, member *provisionrv1.Member) {
	t.Helper()
	private, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	if csr, err = pki.NewCSR(private); err != nil {
		t.Fatal(err)
	}
	if key, err = seal.NewMemberKey(); err != nil {
		t.Fatal(err)
	}
	return csr, key, &provisionrv1.Member{
		Metadata: &provisionrv1.Metadata{Name: name}, SealingKey: key.Public(), FeatureLevel: fsm.Level, RaftAddress: "127.0.0.1:1",
	}
}

// TestJoin follows a second server from refused attempts to join, through a successful join, to its removal.
func TestJoin(t *testing.T) {
	c := newCluster(t)
	resp, err := provisionrv1.NewClusterServiceClient(c.dialAs(admin)).CreateJoinToken(t.Context(), &provisionrv1.CreateJoinTokenRequest{})
	c.must(err)
	token, err := ca.ParseServerToken(resp.Token)
	c.must(err)
	csr, key, record := newServer(t, "b")

	// Invalid requests are refused, and add no member.
	wrong := token
	wrong.Secret = bytes.Repeat([]byte{1}, 32)
	before := c.store.Read().Version().GetIndex()
	if _, err := transport.Join(t.Context(), c.addr, wrong, csr, record); !errs.Is(err, errs.Denied) {
		t.Errorf("wrong secret: got %v, want Denied", err)
	}
	large := proto.CloneOf(record)
	large.Version = strings.Repeat("x", 1<<20)
	if _, err := transport.Join(t.Context(), c.addr, token, csr, large); err == nil {
		t.Error("an unauthenticated request of 1 MiB was accepted, want an error")
	}
	if after := c.store.Read().Version().GetIndex(); after != before {
		t.Errorf("refused requests wrote %d log entries, want 0", after-before)
	}
	wrongPin := token
	wrongPin.Pin = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="
	if _, err := transport.Join(t.Context(), c.addr, wrongPin, csr, record); err == nil {
		t.Error("the server's pin is not checked")
	}
	_, _, taken := newServer(t, "a")
	if _, err := transport.Join(t.Context(), c.addr, token, csr, taken); !errs.Is(err, errs.Exists) {
		t.Errorf("name of an existing member: got %v, want Exists", err)
	}
	if c.store.Read().Member("b") != nil {
		t.Fatal("a refused server is a member")
	}

	// Joining is idempotent, so a server that missed the response can retry.
	var joined *memberv1.JoinResponse
	for range 2 {
		joined, err = transport.Join(t.Context(), c.addr, token, csr, record)
		c.must(err)
	}
	chain, err := pki.ParseCerts(joined.Certificate)
	c.must(err)
	if id, err := pki.FromCert(chain[0]); err != nil || id != (pki.ID{Cluster: c.id, Kind: pki.Server, Name: "b"}) {
		t.Errorf("certificate identity = %v, %v, want server b", id, err)
	}
	if joined.ClusterId != c.id || len(joined.Members) != 2 {
		t.Errorf("got %d members of %s, want 2 of %s", len(joined.Members), joined.ClusterId, c.id)
	}
	other, err := ca.New(ca.Config{State: func() ca.Records { return c.store.Read() }, Member: "b", Key: key})
	c.must(err)
	ours, err := c.authority.MachineToken("m-1", 1)
	c.must(err)
	if theirs, err := other.MachineToken("m-1", 1); err != nil || theirs != ours {
		t.Errorf("the new member cannot open the cluster's secrets: %v", err)
	}

	csr2, _, third := newServer(t, "c")
	if _, err := transport.Join(t.Context(), c.addr, token, csr2, third); !errs.Is(err, errs.Denied) {
		t.Errorf("a used token: got %v, want Denied", err)
	}

	// A removed member loses access to the cluster's secrets.
	admins := provisionrv1.NewClusterServiceClient(c.dialAs(admin))
	c.removed = nil // Joining removed any earlier server of that name.
	_, err = admins.RemoveMember(t.Context(), &provisionrv1.RemoveMemberRequest{Name: "b"})
	c.must(err)
	if _, err := other.MachineToken("m-1", 1); err == nil {
		t.Error("the removed member still opens the cluster's secrets")
	}
	if again, err := c.authority.MachineToken("m-1", 1); err != nil || again != ours {
		t.Errorf("tokens changed with the data key: %v", err)
	}
	if len(c.removed) != 1 || c.store.Read().Member("b") != nil {
		t.Errorf("removed from Raft: %v, want b removed from both Raft and the state", c.removed)
	}
	if _, err := admins.RemoveMember(t.Context(), &provisionrv1.RemoveMemberRequest{Name: "a"}); !errs.Is(errs.FromRPC(err), errs.Conflict) {
		t.Errorf("removing the only member: got %v, want Conflict", err)
	}
}

func TestSnapshotsAreStreamedInChunks(t *testing.T) {
	c := newCluster(t)
	api := provisionrv1.NewClusterServiceClient(c.dialAs(admin))
	stream, err := api.SaveSnapshot(t.Context(), &provisionrv1.SaveSnapshotRequest{})
	c.must(err)
	var saved []byte
	for {
		chunk, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		c.must(err)
		saved = append(saved, chunk.Data...)
	}
	if !bytes.Equal(saved, bytes.Repeat([]byte("snapshot"), 30000)) {
		t.Errorf("saved %d bytes, want the fake archive's 240000 bytes", len(saved))
	}
	up, err := api.RestoreSnapshot(t.Context())
	c.must(err)
	for part := range bytes.SplitSeq(saved, []byte("p")) {
		c.must(up.Send(&provisionrv1.SnapshotChunk{Data: append(part, 'p')}))
	}
	_, err = up.CloseAndRecv()
	c.must(err)
	if len(c.removed) != 1 || c.removed[0] != "snapshot" {
		t.Errorf("the fake archive recorded %q, want [snapshot]", c.removed)
	}
}

func TestUserCertificatesAndTokens(t *testing.T) {
	c := newCluster(t)
	c.putUser("ann", operator)
	api := provisionrv1.NewAccessServiceClient(c.dialAs(admin))
	ctx := t.Context()
	// An issued certificate authenticates its user.
	key, err := pki.NewKey()
	c.must(err)
	csr, err := pki.NewCSR(key)
	c.must(err)
	issued, err := api.IssueCertificate(ctx, &provisionrv1.IssueCertificateRequest{User: "ann", Csr: csr})
	c.must(err)
	cert, err := pki.TLSCertificate([]byte(issued.Certificate), key)
	c.must(err)
	who, err := provisionrv1.NewClusterServiceClient(c.dial(cert)).GetCluster(ctx, &provisionrv1.GetClusterRequest{})
	c.must(err)
	if who.Caller.GetName() != "ann" || who.Caller.GetRole() != operator || who.Leader != "a" || who.ServerVersion != "v0" {
		t.Errorf("GetCluster = %v, want the operator ann, leader a and version v0", who)
	}
	for name, req := range map[string]*provisionrv1.IssueCertificateRequest{
		"unknown user": {User: "bob", Csr: csr}, "broken request": {User: "ann", Csr: []byte("x")},
	} {
		if _, err := api.IssueCertificate(ctx, req); err == nil {
			t.Errorf("%s: a certificate was issued, want an error", name)
		}
	}
	// A token authenticates its user until the user is deleted. The hash of its secret is never returned.
	created, err := api.CreateToken(ctx, &provisionrv1.CreateTokenRequest{Name: "ci", User: "ann", Role: viewer})
	c.must(err)
	if created.Token.SecretSha256 != nil || created.Token.GetMetadata().GetUid() == "" || !strings.HasPrefix(created.Secret, "pvr_ci_") {
		t.Errorf("token = %v, want a UID, no hash, and a secret that begins with pvr_ci_", created.Token)
	}
	if _, err := api.CreateToken(ctx, &provisionrv1.CreateTokenRequest{Name: "ci", User: "ann"}); !errs.Is(errs.FromRPC(err), errs.Exists) {
		t.Errorf("the same name again: got %v, want Exists", err)
	}
	if _, err := api.CreateToken(ctx, &provisionrv1.CreateTokenRequest{User: "ann", Role: admin}); !errs.Is(errs.FromRPC(err), errs.Invalid) {
		t.Errorf("more than the user's role: got %v, want Invalid", err)
	}
	tokens, err := api.ListTokens(ctx, &provisionrv1.ListTokensRequest{})
	c.must(err)
	if len(tokens.Tokens) != 1 || tokens.Tokens[0].SecretSha256 != nil {
		t.Errorf("tokens = %v, want one, without its hash", tokens)
	}
	client := c.httpClient(nil)
	if code, data := c.request(client, http.MethodGet, "/v1/pools", "", "Authorization", "Bearer "+created.Secret); code != http.StatusOK {
		t.Errorf("request with the token: got %d %s, want 200", code, data)
	}
	_, err = api.DeleteUser(ctx, &provisionrv1.DeleteUserRequest{Name: "ann"})
	c.must(err)
	if code, _ := c.request(client, http.MethodGet, "/v1/pools", "", "Authorization", "Bearer "+created.Secret); code == http.StatusOK {
		t.Error("the token of a deleted user works")
	}
	if _, err := api.DeleteUser(ctx, &provisionrv1.DeleteUserRequest{Name: "admin"}); !errs.Is(errs.FromRPC(err), errs.Conflict) {
		t.Errorf("deleting the last admin: got %v, want Conflict", err)
	}
}

// issueCert obtains a user's certificate through the API, as the CLI does.
func (c *cluster) issueCert(user string) *tls.Certificate {
	c.t.Helper()
	key, err := pki.NewKey()
	c.must(err)
	csr, err := pki.NewCSR(key)
	c.must(err)
	issued, err := provisionrv1.NewAccessServiceClient(c.dialAs(admin)).IssueCertificate(c.t.Context(), &provisionrv1.IssueCertificateRequest{
		User: user, Csr: csr,
	})
	c.must(err)
	cert, err := pki.TLSCertificate([]byte(issued.Certificate), key)
	c.must(err)
	return cert
}

// openWatch opens an idle watch with a certificate. The returned function waits for the stream to end, and returns its error.
func (c *cluster) openWatch(cert *tls.Certificate) (ended func() error) {
	c.t.Helper()
	stream, err := provisionrv1.NewWatchServiceClient(c.dial(cert)).Watch(c.t.Context(), &provisionrv1.WatchRequest{Kinds: []string{"pools"}})
	c.must(err)
	_, err = stream.Recv()
	c.must(err)
	return func() error {
		for err == nil {
			_, err = stream.Recv()
		}
		return errs.FromRPC(err)
	}
}

// Deleting a user or revoking a certificate ends its open streams, even idle ones. A recreated user cannot use the deleted user's
// certificate, and revoking one certificate does not affect the user's others.
func TestRevokedAccessStaysRevoked(t *testing.T) {
	c := newCluster(t)
	api := provisionrv1.NewAccessServiceClient(c.dialAs(admin))
	wantErrorKind := func(what string, cert *tls.Certificate, want errs.Kind) {
		t.Helper()
		_, err := provisionrv1.NewClusterServiceClient(c.dial(cert)).GetCluster(t.Context(), &provisionrv1.GetClusterRequest{})
		if errs.KindOf(errs.FromRPC(err)) != want {
			t.Errorf("%s: %v, want %q", what, err, want)
		}
	}
	c.putUser("ann", operator)
	old := c.issueCert("ann")
	ended := c.openWatch(old)
	_, err := api.DeleteUser(t.Context(), &provisionrv1.DeleteUserRequest{Name: "ann"})
	c.must(err)
	if err := ended(); !errs.Is(err, errs.Denied) {
		t.Errorf("the stream of a deleted user ends with %v, want Denied", err)
	}
	c.putUser("ann", operator)
	wantErrorKind("the certificate of the deleted user", old, errs.Denied)

	lost, other := c.issueCert("ann"), c.issueCert("ann")
	ended = c.openWatch(lost)
	_, err = api.RevokeCertificate(t.Context(), &provisionrv1.RevokeCertificateRequest{Serial: pki.Serial(lost.Leaf)})
	c.must(err)
	if err := ended(); !errs.Is(err, errs.Unauthenticated) {
		t.Errorf("the stream of a revoked certificate ends with %v, want Unauthenticated", err)
	}
	wantErrorKind("a revoked certificate", lost, errs.Unauthenticated)
	wantErrorKind("the user's other certificate", other, "")
}

// restStream reads a REST stream line by line.
type restStream struct {
	c    *cluster
	body io.Closer
	scan *bufio.Scanner
}

func (c *cluster) lines(client *http.Client, path string) *restStream {
	c.t.Helper()
	r, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, c.url+path, nil)
	c.must(err)
	resp, err := client.Do(r)
	c.must(err)
	if resp.StatusCode != http.StatusOK {
		c.t.Fatalf("%s: %s", path, resp.Status)
	}
	return &restStream{c, resp.Body, bufio.NewScanner(resp.Body)}
}

func (l *restStream) next() map[string]any {
	l.c.t.Helper()
	if !l.scan.Scan() {
		l.c.t.Fatalf("the stream ended: %v", l.scan.Err())
	}
	var m struct{ Result map[string]any }
	l.c.must(json.Unmarshal(l.scan.Bytes(), &m))
	return m.Result
}

func TestWatchOverREST(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 1))
	s := c.lines(c.httpClient(c.cert(pki.User, "admin")), "/v1/watch?kinds=pools&kinds=machines")
	defer s.body.Close()
	if m := s.next(); m["put"] == nil {
		t.Errorf("first message = %v, want a put", m)
	}
	if m := s.next(); m["bookmark"] == nil {
		t.Errorf("second message = %v, want a bookmark", m)
	}
	id := c.addMachine("web", 1)
	seen := map[string]bool{}
	for !seen["bookmark"] {
		m := s.next()
		for k := range m {
			seen[k] = true
		}
		if put, ok := m["put"].(map[string]any); ok {
			for k := range put {
				seen[k] = true
			}
		}
	}
	// The pool is sent again too, because its status counts the new machine.
	if !seen["machine"] || !seen["pool"] {
		t.Errorf("after creating a machine: got %v, want the machine and its pool", seen)
	}
	for _, step := range [][2]provisionrv1.Phase{
		{provisionrv1.Phase_PHASE_PENDING, provisionrv1.Phase_PHASE_TERMINATING}, {provisionrv1.Phase_PHASE_TERMINATING, provisionrv1.Phase_PHASE_GONE},
	} {
		c.setPhase(id, step[0], step[1])
	}
	_, err := c.Do(t.Context(), nil, newID(), &raftlogv1.Command{Kind: &raftlogv1.Command_ForgetMachine{ForgetMachine: &raftlogv1.ForgetMachine{Id: id}}})
	c.must(err)
	for {
		if removed, ok := s.next()["removed"].(map[string]any); ok {
			if removed["kind"] != "machines" || removed["name"] != id {
				t.Errorf("removed = %v, want machine %s", removed, id)
			}
			return
		}
	}
}

func TestWatchRelistsAfterRestore(t *testing.T) {
	c := newCluster(t)
	stream, err := provisionrv1.NewWatchServiceClient(c.dialAs(viewer)).Watch(t.Context(), &provisionrv1.WatchRequest{
		Kinds: []string{"pools", "members", "slots", "events"},
	})
	c.must(err)
	for {
		m, err := stream.Recv()
		c.must(err)
		if m.GetBookmark() != nil {
			break
		}
	}
	_, err = c.Do(t.Context(), nil, newID(), &raftlogv1.Command{Kind: &raftlogv1.Command_BeginIncarnation{BeginIncarnation: &raftlogv1.BeginIncarnation{Incarnation: 2, SerialBase: 1 << 20}}})
	c.must(err)
	m, err := stream.Recv()
	c.must(err)
	if !m.GetRelist() {
		t.Errorf("after a restore: got %v, want a relist", m)
	}
	if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("after relist: got %v, want EOF", err)
	}
}

func TestListAndWatchEvents(t *testing.T) {
	c := newCluster(t)
	api := provisionrv1.NewEventServiceClient(c.dialAs(viewer))
	c.commit(pool("web", 1))
	list, err := api.ListEvents(t.Context(), &provisionrv1.ListEventsRequest{Pool: "web"})
	c.must(err)
	if len(list.Events) != 1 || list.Events[0].Reason != "PoolCreated" {
		t.Fatalf("events = %v, want one PoolCreated", list.Events)
	}
	if limited, err := api.ListEvents(t.Context(), &provisionrv1.ListEventsRequest{Limit: 1}); err != nil || len(limited.Events) != 1 || limited.Events[0].Reason != "PoolCreated" {
		t.Errorf("limit 1: got %v, %v, want only the newest event, PoolCreated", limited, err)
	}
	if _, err := api.ListEvents(t.Context(), &provisionrv1.ListEventsRequest{Limit: 20000}); !errs.Is(errs.FromRPC(err), errs.Invalid) {
		t.Errorf("limit above the maximum: got %v, want Invalid", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stream, err := api.WatchEvents(ctx, &provisionrv1.ListEventsRequest{After: list.Version.Index})
	c.must(err)
	_, err = stream.Header()
	c.must(err)
	c.commit(pool("db", 1))
	e, err := stream.Recv()
	c.must(err)
	if e.Pool != "db" {
		t.Errorf("event = %v, want one about pool db", e)
	}
}

// doubleRemovalProposer commits each removal of a member twice, as when a delayed first attempt arrives just before the retry.
type doubleRemovalProposer struct{ *cluster }

func (o doubleRemovalProposer) Do(
	ctx context.Context, caller *provisionrv1.Caller, id string, cmd *raftlogv1.Command,
) (*provisionrv1.Version, error) {
	if cmd.GetRemoveMember() != nil {
		_, err := o.cluster.Do(ctx, caller, newID(), cmd)
		o.must(err)
	}
	return o.cluster.Do(ctx, caller, id, cmd)
}

func TestMemberIsRemovedFromRaftEvenIfItsRecordIsAlreadyDeleted(t *testing.T) {
	c := newCluster(t)
	_, _, b := newServer(t, "b")
	_, err := c.Do(t.Context(), nil, newID(), &raftlogv1.Command{Kind: &raftlogv1.Command_PutMember{PutMember: &raftlogv1.PutMember{Member: b}}})
	c.must(err)
	actor := &Actor{base: &base{Config: Config{Proposer: doubleRemovalProposer{c}, Syncer: c, State: c.store, Raft: c, Authority: c.authority}}}
	if err := actor.RemoveMember(t.Context(), &provisionrv1.Caller{Name: "ann"}, "b"); err != nil || len(c.removed) != 1 {
		t.Errorf("got %v and the Raft removals %v, want no error and one removal", err, c.removed)
	}
}

// conflictingProposer refuses the last command of each rotation, as when another server is completing it.
type conflictingProposer struct{ *cluster }

func (o conflictingProposer) Do(ctx context.Context, caller *provisionrv1.Caller, id string, cmd *raftlogv1.Command) (*provisionrv1.Version, error) {
	if key := cmd.GetPutSealedKey().GetKey(); key != nil && key.GetOldest() == key.GetNewest() {
		return nil, errs.New(errs.Conflict, "the data key has changed")
	}
	return o.cluster.Do(ctx, caller, id, cmd)
}

func TestRemovalLeavesTheEndOfARotationToAFasterServer(t *testing.T) {
	c := newCluster(t)
	s := &clusterService{base: &base{Config: Config{Proposer: conflictingProposer{c}, State: c.store, Authority: c.authority}}}
	c.must(s.evict(auth.NewContext(t.Context(), &auth.Session{Caller: &provisionrv1.Caller{Name: "ann"}}), "b"))
	if newest := c.store.Read().SealedKey().GetNewest(); newest != 2 {
		t.Errorf("the attempts made %d data keys, want 1", newest-1)
	}
}
