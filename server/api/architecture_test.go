package api

import (
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestPlanWarnsOfAnArchitectureWithoutAgent(t *testing.T) {
	c := newCluster(t)
	c.addCloud("amazon", &fakeCloud{offer: sampleOffer()})
	api := provisionrv1.NewManifestServiceClient(c.dialAs(operator))
	for arch, want := range map[string]bool{"": false, "amd64": false, "arm64": true} {
		web := poolAt("web", 1, "amazon")
		web.GetPool().Spec.Hardware = &provisionrv1.Hardware{Architecture: arch}
		plan, err := api.Plan(t.Context(), &provisionrv1.PlanRequest{Objects: []*provisionrv1.Object{web}})
		c.must(err)
		if warnings := strings.Join(plan.Changes[0].Warnings, "\n"); strings.Contains(warnings, "no agent for "+arch) != want {
			t.Errorf("architecture %q: warnings = %q, want a warning about a missing agent: %t", arch, warnings, want)
		}
	}
}
