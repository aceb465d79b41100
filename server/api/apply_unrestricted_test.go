package api

import (
	"context"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/client"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Safeguard: A Go program that leaves a list empty lifts no restriction, while one that was written for an earlier release still can.
func TestRestrictionOmittedInGo(t *testing.T) {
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
	apply := func(ctx context.Context, api *client.Client, fields string) (warned bool, err error) {
		manifest := "{apiVersion: provisionr/v1, kind: Pool, metadata: {name: web}, spec: {size: 1, os: {distribution: debian, release: '12'}, "
		objects, err := client.ParseManifest("web.yaml", []byte(manifest+fields+"}}"))
		c.must(err)
		resp, err := api.Manifests.Apply(ctx, &provisionrv1.ApplyRequest{Objects: objects})
		return strings.Contains(resp.String(), "allow-unrestricted"), err
	}
	allowingCtx := client.AllowUnrestricted(t.Context())
	const office, nightly = "firewall: {sshFrom: [192.0.2.1]}", "rollout: {windows: [{from: '01:00', to: '05:00'}]}"

	for _, test := range []struct{ restricted, open string }{
		{office, ""},
		{"firewall: {egress: [{name: web, ports: ['443'], to: [192.0.2.1]}]}", ""},
		{nightly, ""},
		{"rollout: {windows: [{from: '01:00', to: '05:00', days: [sun]}]}", nightly},
	} {
		// Apply the restricted spec, then try to lift the restriction without AllowUnrestricted. AllowEmpty is no substitute.
		c.must(errOf(apply(allowingCtx, newClient, test.restricted)))
		if _, err := apply(client.AllowEmpty(t.Context()), newClient, test.open); !errs.Is(err, errs.Invalid) {
			t.Errorf("%s: got %v, want a refusal", test.restricted, err)
		}
		if warned, err := apply(t.Context(), legacyClient, test.open); !warned || err != nil {
			t.Errorf("%s, legacy client: warned %t, error %v; want a warning and no error", test.restricted, warned, err)
		}
	}

	// An explicit "any" lifts the restriction without AllowUnrestricted, and the list may then be omitted.
	c.must(errOf(apply(allowingCtx, newClient, office)))
	c.must(errOf(apply(t.Context(), newClient, "firewall: {sshFrom: [any]}")))
	c.must(errOf(apply(t.Context(), newClient, "")))
}
