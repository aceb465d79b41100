package api

import (
	"context"
	"testing"

	"github.com/provisionr/provisionr/client"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Safeguard: A gRPC apply that leaves a list empty lifts no restriction.
func TestRestrictionOmittedOverGRPC(t *testing.T) {
	c := newCluster(t)
	manifests := provisionrv1.NewManifestServiceClient(c.dialAs(operator))
	apply := func(ctx context.Context, fields string) error {
		manifest := "{apiVersion: provisionr/v1, kind: Pool, metadata: {name: web}, spec: {size: 1, os: {distribution: debian, release: '12'}, "
		objects, err := client.ParseManifest("web.yaml", []byte(manifest+fields+"}}"))
		c.must(err)
		return errs.FromRPC(errOf(manifests.Apply(ctx, &provisionrv1.ApplyRequest{Objects: objects})))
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
		c.must(apply(allowingCtx, test.restricted))
		if err := apply(client.AllowEmpty(t.Context()), test.open); !errs.Is(err, errs.Invalid) {
			t.Errorf("%s: got %v, want a refusal", test.restricted, err)
		}
		c.must(apply(allowingCtx, test.open))
	}

	// An explicit "any" lifts the restriction without AllowUnrestricted, and the list may then be omitted.
	c.must(apply(allowingCtx, office))
	c.must(apply(t.Context(), "firewall: {sshFrom: [any]}"))
	c.must(apply(t.Context(), ""))
}
