package api

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// foreignCert returns a user certificate that is signed by an authority that the cluster does not trust.
func foreignCert(t *testing.T, cluster, name string) *tls.Certificate {
	t.Helper()
	a, err := pki.NewAuthority(cluster, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := a.Issue(pki.Leaf{ID: pki.ID{Cluster: cluster, Kind: pki.User, Name: name}, Key: &key.PublicKey, TTL: time.Hour}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	c, err := pki.TLSCertificate(pki.EncodeCerts(cert), key)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Each credential is authenticated and authorised in the same way over gRPC and REST.
func TestAuthIsTheSameOverGRPCAndREST(t *testing.T) {
	c := newCluster(t)
	for name, role := range map[string]provisionrv1.Role{"viewer": viewer, "operator": operator, "admin2": admin} {
		c.putUser(name, role)
	}
	admins := provisionrv1.NewAccessServiceClient(c.dialAs(admin))
	token := func(user string, role provisionrv1.Role) string {
		resp, err := admins.CreateToken(t.Context(), &provisionrv1.CreateTokenRequest{User: user, Role: role})
		c.must(err)
		return resp.Secret
	}
	c.commit(pool("web", 1))
	deletedToken := token("operator", 0)
	name := strings.Split(deletedToken, "_")[1]
	_, err := admins.DeleteToken(t.Context(), &provisionrv1.DeleteTokenRequest{Name: name})
	c.must(err)

	const tlsFailure = errs.Kind("connection refused by TLS")
	tests := []struct {
		name        string
		cert        *tls.Certificate
		token       string
		read, write errs.Kind // the expected errors of a read and a write; "" means success
	}{
		{"nobody", nil, "", errs.Unauthenticated, errs.Unauthenticated},
		{"foreign certificate", foreignCert(t, "c-other", "admin"), "", tlsFailure, tlsFailure},
		{"foreign authority, our name", foreignCert(t, c.id, "admin"), "", tlsFailure, tlsFailure},
		{"agent", c.cert(pki.Agent, "m-1"), "", errs.Denied, errs.Denied},
		{"unknown user", c.cert(pki.User, "nobody"), "", errs.Denied, errs.Denied},
		{"server that is no member", c.cert(pki.Server, "z"), "", errs.Denied, errs.Denied},
		{"member", c.cert(pki.Server, "a"), "", "", ""},
		{"viewer", c.cert(pki.User, "viewer"), "", "", errs.Denied},
		{"operator", c.cert(pki.User, "operator"), "", "", ""},
		{"operator's viewer token", nil, token("operator", viewer), "", errs.Denied},
		{"operator's token", nil, token("operator", 0), "", ""},
		{"deleted token", nil, deletedToken, errs.Unauthenticated, errs.Unauthenticated},
		{"broken token beside a good certificate", c.cert(pki.User, "operator"), "pvr_x_y", errs.Unauthenticated, errs.Unauthenticated},
		{"weak token beside a strong certificate", c.cert(pki.User, "operator"), token("viewer", 0), "", errs.Denied},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			ctx := t.Context()
			if tt.token != "" {
				ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+tt.token)
			}
			for _, protocol := range []string{"h2", pki.DirectGRPC} {
				pools := provisionrv1.NewPoolServiceClient(c.dial(tt.cert, protocol))
				_, err := pools.ListPools(ctx, &provisionrv1.ListPoolsRequest{})
				checkRPC(t, protocol+" read", err, tt.read, tlsFailure)
				_, err = pools.ScalePool(ctx, &provisionrv1.ScalePoolRequest{Name: "web", Size: 1})
				checkRPC(t, protocol+" write", err, tt.write, tlsFailure)
			}

			client := c.httpClient(tt.cert)
			if tt.read == tlsFailure {
				if resp, err := client.Get(c.url + "/v1/pools"); err == nil {
					resp.Body.Close()
					t.Errorf("REST: got %s, want a TLS failure", resp.Status)
				}
				return
			}
			var header []string
			if tt.token != "" {
				header = []string{"Authorization", "Bearer " + tt.token}
			}
			checkREST(c, "read", tt.read)(c.request(client, http.MethodGet, "/v1/pools", "", header...))
			checkREST(c, "write", tt.write)(c.request(client, http.MethodPost, "/v1/pools/web:scale", `{"size":1}`, header...))
		})
	}
	log := c.log.String()
	for _, want := range []string{"caller refused", "call refused", "method=/provisionr.v1.PoolService/ScalePool outcome=ok", "caller=operator", "role=viewer"} {
		if !strings.Contains(log, want) {
			t.Errorf("the audit log lacks %q", want)
		}
	}
	if strings.Contains(log, strings.SplitN(deletedToken, "_", 3)[2]) {
		t.Error("the audit log has a secret")
	}
}

func checkRPC(t *testing.T, what string, err error, want, tlsFailure errs.Kind) {
	t.Helper()
	got := errs.KindOf(errs.FromRPC(err))
	if want == tlsFailure {
		if err == nil {
			t.Errorf("gRPC %s: succeeded, want a TLS failure", what)
		}
		return
	}
	if got != want {
		t.Errorf("gRPC %s: kind %q, want %q: %v", what, got, want, err)
	}
	if want != "" && want != errs.Denied && errs.HintOf(errs.FromRPC(err)) == "" {
		t.Errorf("gRPC %s: no hint: %v", what, err)
	}
}

func checkREST(c *cluster, what string, want errs.Kind) func(int, []byte) {
	return func(code int, data []byte) {
		c.t.Helper()
		if want == "" {
			if code != http.StatusOK {
				c.t.Errorf("REST %s: %d %s, want 200", what, code, data)
			}
			return
		}
		if b := c.errorBody(data); b.Kind != want || b.Status != code || code != want.HTTPStatus() || b.Detail == "" {
			c.t.Errorf("REST %s: %d %s, want %s", what, code, data, want)
		}
	}
}

// The API's port serves neither the internal server-to-server service nor unknown methods and routes.
func TestOnlyThePublicAPI(t *testing.T) {
	c := newCluster(t)
	conn := c.dialAs(admin)
	if _, err := memberv1.NewMemberServiceClient(conn).Propose(t.Context(), &memberv1.ProposeRequest{}); err == nil {
		t.Error("MemberService answers on the API's port")
	}
	desc := &grpc.StreamDesc{ServerStreams: true}
	stream, err := conn.NewStream(t.Context(), desc, "/no.Such/Method")
	if err == nil {
		err = stream.RecvMsg(&provisionrv1.Event{})
	}
	if err == nil {
		t.Error("an unknown method answers")
	}
	client := c.httpClient(c.cert(pki.User, "admin"))
	if code, _ := c.request(client, http.MethodPost, "/v1/pools", "{}"); code != http.StatusMethodNotAllowed {
		t.Errorf("POST /v1/pools: status %d, want 405", code)
	}
	if code, data := c.request(client, http.MethodGet, "/v1/nothing", ""); code != http.StatusNotFound || c.errorBody(data).Kind != errs.NotFound {
		t.Errorf("GET /v1/nothing: %d %s, want 404", code, data)
	}
}

func TestCrossOriginWritesAreRefused(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 1))
	client := c.httpClient(c.cert(pki.User, "admin"))
	code, data := c.request(client, http.MethodPost, "/v1/pools/web:scale", `{"size":9}`, "Origin", "https://elsewhere.example", "Sec-Fetch-Site", "cross-site")
	if code != http.StatusForbidden {
		t.Errorf("got %d %s, want 403", code, data)
	}
	if size := c.store.Read().Pool("web").GetSpec().GetSize(); size != 1 {
		t.Errorf("size = %d, want 1", size)
	}
}

// The server stays healthy after it has received garbage on its port.
func TestRandomBytes(t *testing.T) {
	c := newCluster(t)
	noise := make([]byte, 4096)
	for i := range noise {
		noise[i] = byte(i*7919 + i/256)
	}
	for _, data := range [][]byte{noise, noise[:5], []byte("GET / HTTP/1.1\r\n\r\n"), []byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), {0x16, 3, 1, 0xff, 0xff}, nil} {
		conn, err := net.Dial("tcp", c.addr)
		c.must(err)
		c.must(conn.SetDeadline(time.Now().Add(5 * time.Second)))
		_, err = conn.Write(data)
		c.must(err)
		_ = conn.(*net.TCPConn).CloseWrite() // The server may have hung up by then.
		for buf := make([]byte, 4096); err == nil; {
			_, err = conn.Read(buf)
		}
		_ = conn.Close()
	}
	// The same within TLS, past the handshake.
	for _, protocol := range Protocols() {
		conn, err := tls.Dial("tcp", c.addr, c.clientTLS(nil, protocol))
		c.must(err)
		c.must(conn.SetDeadline(time.Now().Add(5 * time.Second)))
		_, _ = conn.Write(noise) // The server may have hung up by then.
		for buf := make([]byte, 4096); err == nil; {
			_, err = conn.Read(buf)
		}
		_ = conn.Close()
	}
	if code, data := c.request(c.httpClient(nil), http.MethodGet, "/healthz", ""); code != http.StatusOK {
		t.Errorf("/healthz afterwards: %d %s, want 200", code, data)
	}
}

func TestPublicPagesNeedNoAuthentication(t *testing.T) {
	c := newCluster(t)
	client := c.httpClient(nil)
	for path, want := range map[string]string{"/healthz": "ok", "/openapi.json": `"swagger"`,
		"/openapi.yaml": "openapi: 3.1", "/docs": "ScalePool"} {
		if code, data := c.request(client, http.MethodGet, path, ""); code != http.StatusOK || !strings.Contains(string(data), want) {
			t.Errorf("%s: %d %.80s, want 200 with %q", path, code, data, want)
		}
	}
	if code, _ := c.request(client, http.MethodGet, "/boot/v1/agent/amd64", ""); code != http.StatusNotFound {
		t.Errorf("/boot/ without a handler: status %d, want 404", code)
	}
}

// A server whose disk is full fails its health check, so that load balancers stop sending it requests.
func TestHealthCheckReportsAFault(t *testing.T) {
	c := newCluster(t)
	client := c.httpClient(nil)
	if code, data := c.request(client, http.MethodGet, "/healthz", ""); code != http.StatusOK {
		t.Errorf("without a fault: got %d %s, want 200", code, data)
	}
	c.fault = errs.New(errs.Exhausted, "the disk is full").WithHint("free space")
	if code, data := c.request(client, http.MethodGet, "/healthz", ""); code != http.StatusServiceUnavailable ||
		c.errorBody(data).Hint != "free space" {
		t.Errorf("with a fault: got %d %s, want 503 with the fault's hint", code, data)
	}
}

func TestWatchEndsWithItsCaller(t *testing.T) {
	c := newCluster(t)
	ctx, cancel := context.WithCancel(t.Context())
	stream, err := provisionrv1.NewWatchServiceClient(c.dialAs(viewer)).Watch(ctx, &provisionrv1.WatchRequest{})
	c.must(err)
	_, err = stream.Recv()
	c.must(err)
	cancel()
	for err == nil {
		_, err = stream.Recv()
	}
	if !errs.Is(errs.FromRPC(err), errs.Canceled) {
		t.Errorf("the watch ended with %v, want Canceled", err)
	}
}
