//go:build machine

package clients

import (
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// pendingPoolManifest has a user, and a pool whose only machine stays pending because no server runs its provider.
const pendingPoolManifest = `
apiVersion: provisionr/v1
kind: Provider
metadata: {name: absent}
spec: {local: {owner: s1}}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: absent}
spec: {cidr: 10.222.2.0/24, provider: absent, managed: true}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: lone}
spec:
  size: 1
  provider: absent
  network: absent
  os: {distribution: debian, release: "12"}
---
apiVersion: provisionr/v1
kind: User
metadata: {name: ann}
spec: {role: operator}
`

// TestBadInput sends malformed, unauthenticated and unauthorised requests to a server. The server must refuse them, log no secret, and
// keep working.
func TestBadInput(t *testing.T) {
	t.Parallel()
	d := harness.StartServers(t, "", 1)
	d.CLI("apply", "--yes", "--no-wait", "-f", d.WriteManifest(pendingPoolManifest))
	// secrets collects the tokens that the subtests send. None may appear in the server's log.
	var secrets []string
	t.Run("noise on every port", func(t *testing.T) { checkRandomBytes(t, d) })
	t.Run("nobody", func(t *testing.T) { checkUnauthenticated(t, d) })
	t.Run("foreign certificate", func(t *testing.T) { checkForeignCertificates(t, d) })
	t.Run("tokens", func(t *testing.T) { secrets = append(secrets, checkTokenLimits(t, d)...) })
	t.Run("manifests and exit codes", func(t *testing.T) { checkBadManifests(t, d) })
	t.Run("agents", func(t *testing.T) { secrets = append(secrets, checkBadAgents(t, d)...) })
	t.Run("no secret is logged", func(t *testing.T) {
		log := d.FullLog()
		for _, secret := range secrets {
			if len(secret) < 16 || strings.Contains(log, secret) {
				t.Errorf("a secret of %d characters is in the log", len(secret))
			}
		}
		if strings.Contains(log, "panic") {
			t.Error("the log mentions a panic")
		}
	})
	expectServerHealthy(t, d)
}

// expectServerHealthy checks that the server is still running, and answers on its API, DNS, agent and member ports.
func expectServerHealthy(t *testing.T, d *harness.Cluster) {
	t.Helper()
	select {
	case err := <-d.Exited:
		d.Exited <- err
		t.Fatalf("the server ended: %v", err)
	default:
	}
	if status, body := callREST(t, d, http.MethodGet, "/healthz", "", nil, ""); status != http.StatusOK {
		t.Errorf("/healthz answers %d %s, want 200", status, body)
	}
	d.CLI("get", "pools")
	for _, protocol := range []string{"+notcp", "+tcp"} {
		if got := harness.RunOnHost(t, "dig", "+short", "+tries=1", protocol, "-p", fmt.Sprint(d.DNSPort(1)),
			"@127.0.0.1", "provisionr.internal", "SOA"); !strings.Contains(got, "hostmaster") {
			t.Errorf("dig %s = %q, want the SOA record", protocol, got)
		}
	}
	for _, address := range []string{d.AgentAddress(1), d.MemberAddress(1)} {
		conn, err := tls.Dial("tcp", address, d.TLSConfig(nil, "h2"))
		if err != nil {
			t.Errorf("%s: %v", address, err)
			continue
		}
		conn.Close()
	}
}

// callREST makes one REST call and returns its status and body.
func callREST(t *testing.T, d *harness.Cluster, method, path, body string, certificate *tls.Certificate, token string) (int, string) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: d.TLSConfig(certificate), DisableKeepAlives: true}, Timeout: harness.CallTimeout}
	req, err := http.NewRequestWithContext(t.Context(), method, "https://"+d.APIAddress(1)+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// checkRandomBytes sends random bytes to every port, both alone and after the header of a protocol, and checks that the server
// survives.
func checkRandomBytes(t *testing.T, d *harness.Cluster) {
	random := func(n int) []byte {
		b := make([]byte, n)
		_, _ = rand.Read(b)
		return b
	}
	tlsRecord := append([]byte{22, 3, 1, 64, 0}, random(16384)...)
	http2Preface := append([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), random(4096)...)
	send := func(conn net.Conn, err error, data []byte) {
		if err != nil {
			return // The server refused the TLS handshake.
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(500 * time.Millisecond))
		// The server may hang up at any byte.
		_, _ = conn.Write(data)
		_, _ = io.Copy(io.Discard, io.LimitReader(conn, 1<<20))
	}
	for _, address := range []string{d.APIAddress(1), d.AgentAddress(1), d.MemberAddress(1), d.DNSAddress(1)} {
		for _, data := range [][]byte{random(1), random(100), random(100_000), tlsRecord, http2Preface,
			append([]byte{0xff, 0xff}, random(65535)...)} {
			conn, err := net.Dial("tcp", address)
			if err != nil {
				t.Fatalf("%s does not listen: %v", address, err)
			}
			send(conn, nil, data)
		}
	}
	for _, address := range []string{d.APIAddress(1), d.AgentAddress(1), d.MemberAddress(1)} {
		for _, certificate := range []*tls.Certificate{nil, d.AdminCertificate()} {
			for _, protocols := range [][]string{nil, {"h2"}, {"http/1.1"}, {"provisionr-raft"}} {
				for _, data := range [][]byte{random(1000), http2Preface, []byte("GET / HTTP/1.1\r\nHost: \x00\r\n" + string(random(2000)))} {
					conn, err := tls.Dial("tcp", address, d.TLSConfig(certificate, protocols...))
					send(conn, err, data)
				}
			}
		}
	}
	udp, err := net.Dial("udp", d.DNSAddress(1))
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	for n := range 1000 {
		data := random(n % 1400)
		if n%2 == 0 && len(data) >= 12 {
			// Write a valid DNS header that announces one question. The question itself stays random.
			copy(data[2:], []byte{0, 0, 0, 1, 0, 0, 0, 0, 0, 0})
		}
		if _, err := udp.Write(data); err != nil {
			t.Fatal(err)
		}
	}
	expectServerHealthy(t, d)
}

// checkUnauthenticated checks that requests without a certificate or a valid token are refused.
func checkUnauthenticated(t *testing.T, d *harness.Cluster) {
	_, err := provisionrv1.NewPoolServiceClient(d.Dial(d.APIAddress(1), nil)).ListPools(t.Context(), &provisionrv1.ListPoolsRequest{})
	expectRefused(t, "gRPC", errs.FromRPC(err), errs.Unauthenticated)
	status, body := callREST(t, d, http.MethodGet, "/v1/pools", "", nil, "")
	expectRefusedREST(t, status, body, http.StatusUnauthorized, errs.Unauthenticated)
	for _, token := range []string{"x", "pvr_none_" + strings.Repeat("A", 43), strings.Repeat("A", 10_000)} {
		status, body := callREST(t, d, http.MethodGet, "/v1/pools", "", nil, token)
		expectRefusedREST(t, status, body, http.StatusUnauthorized, errs.Unauthenticated)
	}
	// The agents' port requires a certificate for a session, and the members' port accepts only other servers.
	session, err := agentv1.NewAgentServiceClient(d.Dial(d.AgentAddress(1), nil)).Session(t.Context())
	if err == nil {
		_, err = session.Recv()
	}
	if !errs.Is(errs.FromRPC(err), errs.Unauthenticated) {
		t.Errorf("a session without a certificate: got %v, want unauthenticated", err)
	}
	if err := handshake(d.MemberAddress(1), d.TLSConfig(nil, "h2")); err == nil {
		t.Error("the members' port accepts a connection without a certificate")
	}
	if err := handshake(d.MemberAddress(1), d.TLSConfig(d.AdminCertificate(), "h2")); err == nil {
		t.Error("the members' port accepts a user's certificate")
	}
}

// handshake opens a TLS connection and returns an error if the server rejects it. It also reads from the connection, because in TLS 1.3
// the server's rejection arrives after the client has finished its handshake.
func handshake(address string, config *tls.Config) error {
	conn, err := tls.Dial("tcp", address, config)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return nil
}

// checkForeignCertificates checks that every TLS port rejects certificates that have valid names but were issued by another CA.
func checkForeignCertificates(t *testing.T, d *harness.Cluster) {
	id, err := pki.FromCert(d.AdminCertificate().Leaf)
	if err != nil {
		t.Fatal(err)
	}
	otherCA, err := pki.NewAuthority(id.Cluster, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for _, kind := range []pki.Kind{pki.User, pki.Server, pki.Agent} {
		id := pki.ID{Cluster: id.Cluster, Kind: kind,
			Name: map[pki.Kind]string{pki.User: "admin", pki.Server: "s1", pki.Agent: "m-aaaaaaaaaaaaaaaa"}[kind]}
		key, err := pki.NewKey()
		if err != nil {
			t.Fatal(err)
		}
		leaf, err := otherCA.Issue(pki.Leaf{ID: id, Key: key.Public(), TTL: time.Hour}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		certificate, err := pki.TLSCertificate(pki.EncodeCerts(leaf, otherCA.Cert), key)
		if err != nil {
			t.Fatal(err)
		}
		for _, address := range []string{d.APIAddress(1), d.AgentAddress(1), d.MemberAddress(1)} {
			if err := handshake(address, d.TLSConfig(certificate, "h2")); err == nil || !strings.Contains(err.Error(), "certificate") {
				t.Errorf("%s with the certificate of a foreign %s: got %v, want a certificate error", address, kind, err)
			}
		}
	}
}

// checkTokenLimits checks that a viewer's token can read but not write, and that expired and deleted tokens are refused. It returns the
// tokens.
func checkTokenLimits(t *testing.T, d *harness.Cluster) (secrets []string) {
	viewer := createToken(d, "viewer", "ann", provisionrv1.Role_ROLE_VIEWER, time.Hour)
	shortLived := createToken(d, "short", "ann", provisionrv1.Role_ROLE_OPERATOR, time.Second)
	conn := d.Dial(d.APIAddress(1), nil, grpc.WithPerRPCCredentials(bearer(viewer)))
	pools := provisionrv1.NewPoolServiceClient(conn)
	if _, err := pools.ListPools(t.Context(), &provisionrv1.ListPoolsRequest{}); err != nil {
		t.Errorf("a viewer cannot read over gRPC: %v", err)
	}
	if status, body := callREST(t, d, http.MethodGet, "/v1/pools", "", nil, viewer); status != http.StatusOK || !strings.Contains(body, `"lone"`) {
		t.Errorf("a viewer cannot read over REST: %d %s", status, body)
	}
	_, err := pools.ScalePool(t.Context(), &provisionrv1.ScalePoolRequest{Name: "lone", Size: 2})
	expectRefused(t, "a viewer scales", errs.FromRPC(err), errs.Denied)
	_, err = provisionrv1.NewManifestServiceClient(conn).Apply(t.Context(),
		&provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{harness.NetworkObject("by-viewer", 1)}})
	expectRefused(t, "a viewer applies", errs.FromRPC(err), errs.Denied)
	status, body := callREST(t, d, http.MethodPost, "/v1/pools/lone:scale", `{"size": 2}`, nil, viewer)
	expectRefusedREST(t, status, body, http.StatusForbidden, errs.Denied)
	if got := d.CLI("get", "pools", "-o", "json"); !strings.Contains(got, `"size": 1`) {
		t.Errorf("a viewer changed the pool: %s", got)
	}
	d.Eventually("the one-second token has expired", 10*time.Second, func() error {
		if status, body := callREST(t, d, http.MethodGet, "/v1/pools", "", nil, shortLived); status != http.StatusUnauthorized {
			return fmt.Errorf("%d %s", status, body)
		}
		return nil
	})
	status, body = callREST(t, d, http.MethodGet, "/v1/pools", "", nil, shortLived)
	expectRefusedREST(t, status, body, http.StatusUnauthorized, errs.Unauthenticated)
	if !strings.Contains(body, "expired") {
		t.Errorf("the error does not say that the token has expired: %s", body)
	}
	_, err = provisionrv1.NewPoolServiceClient(d.Dial(d.APIAddress(1), nil, grpc.WithPerRPCCredentials(bearer(shortLived)))).
		ListPools(t.Context(), &provisionrv1.ListPoolsRequest{})
	expectRefused(t, "an expired token over gRPC", errs.FromRPC(err), errs.Unauthenticated)
	d.CLI("token", "delete", "viewer", "--yes")
	status, body = callREST(t, d, http.MethodGet, "/v1/pools", "", nil, viewer)
	expectRefusedREST(t, status, body, http.StatusUnauthorized, errs.Unauthenticated)
	return []string{viewer, strings.TrimPrefix(viewer, "pvr_viewer_"), shortLived, strings.TrimPrefix(shortLived, "pvr_short_")}
}

// checkBadManifests checks that invalid manifests are refused with the position of the error and change nothing. It also checks the
// exit codes of `plan`: 0 for no changes, 1 for an error, and 2 for changes.
func checkBadManifests(t *testing.T, d *harness.Cluster) {
	// Compare the objects' names. The state's version changes anyway, because the server records that the provider "absent" does not
	// answer.
	objects := func() string {
		return d.CLI("get", "users", "-o", "name") + d.CLI("get", "zones", "-o", "name") + d.CLI("get", "pools", "-o", "name")
	}
	before := objects()
	for _, tt := range []struct{ name, text, position, want string }{
		{"unknown field", "apiVersion: provisionr/v1\nkind: Pool\nmetadata: {name: p}\nspec:\n  size: 1\n  sise: 2\n", ":6:3: ", "sise"},
		{"wrong type", "apiVersion: provisionr/v1\nkind: Pool\nmetadata: {name: p}\nspec:\n  size: many\n", ":5:9: ", "size"},
		{"not YAML", "apiVersion: provisionr/v1\nkind: [\n", ":2:", ""},
		{"unknown kind", "apiVersion: provisionr/v1\nkind: Pol\nmetadata: {name: p}\n", ":2:7: ", "Pol"},
		{"second object wrong", harness.UserManifest + "---\napiVersion: provisionr/v1\nkind: Zone\nmetadata: {name: z}\nspec: {domain: 'a b'}\n",
			"", "domain"},
		{"noise", "\x00\x01\xff", ":1:", ""},
	} {
		text := strings.ReplaceAll(tt.text, "%NAME%", "half")
		path := d.WriteFile("bad.yaml", text)
		for _, command := range [][]string{{"apply", "--yes", "-f", path}, {"plan", "-f", path}} {
			if code, out := d.CLIExitCode(command...); code != 1 || !strings.Contains(out, path+tt.position) || !strings.Contains(out, tt.want) {
				t.Errorf("%s: %s: exit %d, want 1 and %q at %q: %s", tt.name, command[0], code, tt.want, tt.position, out)
			}
		}
	}
	// Only the server can detect a reference to an unknown provider.
	missing := d.WriteFile("bad.yaml", strings.ReplaceAll(harness.UserManifest, "%NAME%", "half")+strings.Replace(
		"---\napiVersion: provisionr/v1\nkind: Pool\nmetadata: {name: p}\nspec: {size: 0, provider: PROVIDER, os: {distribution: debian, release: '12'}}\n", "PROVIDER", "nowhere", 1))
	if code, out := d.CLIExitCode("apply", "--yes", "-f", missing); code != 1 || !strings.Contains(out, "nowhere") {
		t.Errorf("an unknown provider: exit %d, want 1 and its name: %s", code, out)
	}
	if after := objects(); after != before {
		t.Errorf("a refused manifest changed the state:\n%s%s", before, after)
	}

	good := d.WriteFile("good.yaml", strings.ReplaceAll(harness.UserManifest, "%NAME%", "good"))
	if code, out := d.CLIExitCode("plan", "-f", good); code != 2 || !strings.Contains(out, "create") {
		t.Errorf("a plan with changes: exit %d, want 2 and a creation: %s", code, out)
	}
	d.CLI("apply", "--yes", "-f", good)
	if code, out := d.CLIExitCode("plan", "-f", good); code != 0 || !strings.Contains(out, "nothing to change") {
		t.Errorf("a plan without changes: exit %d, want 0 and nothing to change: %s", code, out)
	}
	if code, out := d.CLIExitCode("plan", "-f", filepath.Join(d.Dir, "none.yaml")); code != 1 || !strings.Contains(out, "none.yaml") {
		t.Errorf("a plan of a missing file: exit %d, want 1 and the file's name: %s", code, out)
	}
	if code, out := d.CLIExitCode("plan", "-f", good, "--server", "127.0.0.1:1"); code != 1 || !strings.Contains(out, "hint:") {
		t.Errorf("a plan without a server: exit %d, want 1 and a hint: %s", code, out)
	}
}

// expectRefused checks that err has the given kind and a hint for the user.
func expectRefused(t *testing.T, what string, err error, kind errs.Kind) {
	t.Helper()
	if !errs.Is(err, kind) || errs.HintOf(err) == "" {
		t.Errorf("%s: kind %q, want %q, with a hint: %v (%s)", what, errs.KindOf(err), kind, err, errs.HintOf(err))
	}
}

func expectRefusedREST(t *testing.T, status int, body string, want int, kind errs.Kind) {
	t.Helper()
	var answer struct {
		Status             int
		Kind, Detail, Hint string
	}
	err := json.Unmarshal([]byte(body), &answer)
	hasStatus := status == want && answer.Status == want
	isExplained := answer.Kind == string(kind) && answer.Detail != "" && answer.Hint != ""
	if err != nil || !hasStatus || !isExplained {
		t.Errorf("REST answers %d, want %d, kind %s, with a message and a hint: %s (%v)", status, want, kind, body, err)
	}
}
