//go:build machine

package servers

//test:run long

import (
	"context"
	"testing"
	"time"

	apiclient "github.com/provisionr/provisionr/client"
	"github.com/provisionr/provisionr/e2e/harness"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// TestClientOutlivesItsServer kills the server that the Go client is connected to. The client's watch must resume without a relist, and
// deliver a deletion that happened in the meantime.
func TestClientOutlivesItsServer(t *testing.T) {
	t.Parallel()
	c := &harness.Servers{Cluster: harness.StartServers(t, "", 3)}
	c.Conns = append(c.Conns, c.Dial(c.APIAddress(1), c.AdminCertificate()))
	c.WaitForVoters()
	addresses := []string{c.APIAddress(1), c.APIAddress(2), c.APIAddress(3)}
	api, err := apiclient.Connect(apiclient.Config{Servers: addresses, CA: harness.ReadFile(t, c.AdminContext().CAFile),
		Certificate: c.AdminCertificate()})
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	c.Eventually("the network is created", time.Minute, func() error { return applyThrough(t.Context(), c, 1, harness.NetworkObject("watched", 1)) })
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	killed := false
	for r, err := range api.Watch(ctx, &provisionrv1.WatchRequest{Kinds: []string{"networks"}, FieldSelector: "metadata.name=watched"}) {
		switch {
		case err != nil, r.GetRelist():
			t.Fatalf("the watch did not resume: %v, %v", r, err)
		case r.GetRemoved().GetName() == "watched":
			return
		case r.GetBookmark() != nil && !killed:
			killed = true
			c.KillServer(1)
			c.Eventually("the network is deleted", time.Minute, func() error {
				_, err := api.Infra.DeleteInfra(ctx, &provisionrv1.DeleteInfraRequest{Kind: "networks", Name: "watched", RequestId: "once"})
				return err
			})
		}
	}
}
