package rundeck

import (
	"context"
	"errors"
	"net"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/api/contexts"
	"github.com/provisionr/provisionr/internal/pki"
)

// The HTTP client must use the context's Dial function (its SSH tunnel), even if the server is directly reachable.
func TestNodesAreListedThroughTheTunnel(t *testing.T) {
	authority, err := pki.NewAuthority("c1", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(nil)
	defer server.Close()
	closed := errors.New("the tunnel is closed")
	dial := func(context.Context, string) (net.Conn, error) { return nil, closed }
	client, err := httpClient(contexts.Connection{CA: pki.EncodeCerts(authority.Cert), Dial: dial})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := getNodes(t.Context(), client, server.URL, ""); !errors.Is(err, closed) {
		t.Errorf("got %v, want the tunnel's error", err)
	}
}
