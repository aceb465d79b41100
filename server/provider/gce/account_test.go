package gce_test

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider/gce"
)

// TestAccount checks that Account includes the endpoint's host, without its credentials, only if the endpoint is not Google's.
func TestAccount(t *testing.T) {
	for endpoint, want := range map[string]string{
		"": "shop/europe-west3", "https://compute-private.p.googleapis.com": "shop/europe-west3",
		"https://ann:secret@compute.test:8443/compute/v1/": "shop/europe-west3@compute.test:8443",
	} {
		p, err := gce.New(gce.Config{ClusterID: "c1", Spec: &provisionrv1.GceProvider{
			Project: "shop", Region: "europe-west3", Compute: &provisionrv1.Endpoint{Url: endpoint},
		}})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := p.Account(t.Context()); got != want || err != nil {
			t.Errorf("endpoint %q: got %q, %v; want %q", endpoint, got, err, want)
		}
	}
}
