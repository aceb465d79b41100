package gce_test

import (
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/gce"
)

// TestEndpointWithCA checks that a TLS endpoint with a private certificate is trusted only if the spec contains its CA.
func TestEndpointWithCA(t *testing.T) {
	s, err := gcetest.New(gcetest.Config{})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewTLSServer(s)
	defer server.Close()
	spec := &provisionrv1.GceProvider{
		Project: "test-project", Region: gcetest.Region, Unauthenticated: true, Compute: &provisionrv1.Endpoint{Url: server.URL},
	}
	p, err := gce.New(gce.Config{ClusterID: cluster, Spec: spec})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.Resolve(t.Context(), newWish()); provider.KindOf(err) != provider.Unknown {
		t.Errorf("without the CA: got %v, want Unknown", err)
	}
	spec.Compute.Ca = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	if p, err = gce.New(gce.Config{ClusterID: cluster, Spec: spec}); err != nil {
		t.Fatal(err)
	}
	if _, err := p.Resolve(t.Context(), newWish()); err != nil {
		t.Errorf("with the CA: got %v, want no error", err)
	}
}

// TestCredentials checks that credential problems that an operator must fix are Unauthorized, with advice, and that a temporary failure
// of the token endpoint is Unknown.
func TestCredentials(t *testing.T) {
	for _, test := range []struct {
		name        string
		tokenStatus int // the token endpoint's status
		apiStatus   int // the API's status for a valid token; 0 accepts it
		want        provider.ErrorKind
		wantText    string
	}{
		{name: "valid", tokenStatus: 200},
		{name: "token rejected", tokenStatus: 200, apiStatus: 401, want: provider.Unauthorized, wantText: "GOOGLE_APPLICATION_CREDENTIALS"},
		{name: "forbidden", tokenStatus: 200, apiStatus: 403, want: provider.Unauthorized, wantText: "role"},
		{name: "key rejected", tokenStatus: 400, want: provider.Unauthorized, wantText: "gcloud auth"},
		{name: "token endpoint unavailable", tokenStatus: 503, want: provider.Unknown, wantText: "token"},
	} {
		t.Run(test.name, func(t *testing.T) {
			useServiceAccount(t, test.tokenStatus)
			s := gcetest.Start(t, gcetest.Config{Auth: func(token string) int {
				if token != tokenSecret {
					return 401
				}
				return test.apiStatus
			}})
			p, err := gce.New(gce.Config{ClusterID: cluster, Spec: &provisionrv1.GceProvider{
				Project: "test-project", Region: gcetest.Region, Compute: &provisionrv1.Endpoint{Url: s.URL},
			}})
			if err != nil {
				t.Fatal(err)
			}
			_, err = p.Resolve(t.Context(), newWish())
			textMatches := err == nil || strings.Contains(err.Error(), test.wantText)
			if provider.KindOf(err) != test.want || !textMatches {
				t.Errorf("got %v (%s), want kind %q with %q", err, provider.KindOf(err), test.want, test.wantText)
			}
			if err != nil && strings.Contains(fmt.Sprintf("%+v", err), tokenSecret) {
				t.Error("the error contains the token")
			}
		})
	}
}
