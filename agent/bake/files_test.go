//go:build linux

package bake

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/cloudinit"
)

func TestBrokenDownloadContinuesAtTheNextServer(t *testing.T) {
	digest := sha256.Sum256([]byte("content"))
	// The server cuts off the first response after three bytes, and serves the rest only to a Range request.
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != fmt.Sprintf("%sm-1/%x", cloudinit.BakePath, digest) || r.Header.Get(cloudinit.TokenHeader) != "token":
			http.NotFound(w, r)
		case r.Header.Get("Range") == "":
			w.Header().Set("Content-Length", "7")
			fmt.Fprint(w, "con")
		default:
			http.ServeContent(w, r, "", time.Time{}, strings.NewReader("content"))
		}
	}))
	defer server.Close()
	endpoint := server.Listener.Addr().String()
	order := &cloudinit.Bootstrap{MachineID: "m-1", Token: "token", BakeEndpoints: []string{endpoint, endpoint}}
	var got strings.Builder
	if err := (&lockFiles{order: order, client: server.Client()}).Get(t.Context(), digest[:], &got); err != nil || got.String() != "content" {
		t.Errorf("got %q, error %v; want the whole content", &got, err)
	}
}
