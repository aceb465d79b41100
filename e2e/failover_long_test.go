//go:build machine && long

package e2e

import (
	"context"
	"testing"
	"time"

	apiclient "github.com/provisionr/provisionr/client"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// TestClientOutlivesItsServer kills the server that the Go client uses. Its watch must resume with what was deleted meanwhile.
func TestClientOutlivesItsServer(t *testing.T) {
	t.Parallel()
	c := &servers{dev: startServers(t, "", 3)}
	c.conns = append(c.conns, c.dial(c.api(1), c.admin()))
	c.allVote()
	addresses := []string{c.api(1), c.api(2), c.api(3)}
	api, err := apiclient.Connect(apiclient.Config{Servers: addresses, CA: read(t, c.context().CAFile), Certificate: c.admin()})
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	c.eventually("the network is created", time.Minute, func() error { return c.apply(t.Context(), 1, network("watched", 1)) })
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
			c.killServer(1)
			c.eventually("the network is deleted", time.Minute, func() error {
				_, err := api.Infra.DeleteInfra(ctx, &provisionrv1.DeleteInfraRequest{Kind: "networks", Name: "watched", RequestId: "once"})
				return err
			})
		}
	}
}
