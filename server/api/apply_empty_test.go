package api

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/client"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Safeguard: A Go program that omits the size does not empty a pool, while one that was written for an earlier release still can.
func TestSizeOmittedInGo(t *testing.T) {
	c := newCluster(t)
	c.putUser("ann", operator)
	config := client.Config{Servers: []string{c.addr}, CA: pki.EncodeCerts(c.root...), Certificate: c.cert(pki.User, "ann")}
	newClient, err := client.Connect(config)
	c.must(err)
	defer newClient.Close()
	//lint:ignore SA1019 Released programs call it.
	legacyClient, err := client.New(config)
	c.must(err)
	defer legacyClient.Close()
	// apply resets pool web to size 2, and then applies o.
	apply := func(ctx context.Context, api *client.Client, o *provisionrv1.Object) (warned bool, err error) {
		c.commit(pool("web", 2))
		resp, err := api.Manifests.Apply(ctx, &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{o}})
		return strings.Contains(resp.String(), "allow-empty"), err
	}

	if _, err := apply(t.Context(), newClient, pool("web", 0)); !errs.Is(err, errs.Invalid) {
		t.Errorf("got %v, want a refusal", err)
	}
	c.wantSize("web", 2)

	// Size 0 is accepted with KeepSize, and for a new pool.
	keep := pool("web", 0)
	keep.GetPool().Spec.KeepSize = true
	c.must(errOf(apply(t.Context(), newClient, keep)))
	c.wantSize("web", 2)
	c.must(errOf(apply(t.Context(), newClient, pool("new", 0))))

	if warned, err := apply(client.AllowEmpty(t.Context()), newClient, pool("web", 0)); warned || err != nil {
		t.Errorf("with AllowEmpty: warned %t, error %v; want no warning and no error", warned, err)
	}
	c.wantSize("web", 0)

	if warned, err := apply(t.Context(), legacyClient, pool("web", 0)); !warned || err != nil {
		t.Errorf("legacy client: warned %t, error %v; want a warning and no error", warned, err)
	}
	c.wantSize("web", 0)
}

func TestSizeZeroInJSONGetsNoWarning(t *testing.T) {
	c := newRESTCaller(t)
	c.commit(pool("web", 2))
	if body := c.expect(200, "POST /v1/apply "+fmt.Sprintf(webJSON, `"size": 0,`)); strings.Contains(string(body), "allow-empty") {
		t.Errorf("got %s, want no warning about allow-empty", body)
	}
}
