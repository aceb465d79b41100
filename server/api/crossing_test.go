package api

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A pool can move to another provider only if there is a route between the old and the new network.
func TestMoveNeedsARouteBetweenNetworks(t *testing.T) {
	c, _, _ := twoClouds(t)
	c.addDBPool("provider: east")
	moved := c.poolWith("db", "provider: west")
	wantLines(t, "route", containing(c.planChanges(moved)[0].Moves, "reaches"),
		"pool db in network west reaches pool db in network east by the routes that routedTo declares")

	// Redefine both networks without routedTo. The plan and the apply then fail.
	c.commit(c.objectWith("Network", "east", "provider: east, cidr: 10.1.0.0/16"))
	c.commit(c.objectWith("Network", "west", "provider: west, cidr: 10.2.0.0/16"))
	const remedy = "add `routedTo: [west]` to Network east"
	if got := c.planChanges(moved)[0].Errors; len(containing(got, remedy)) != 1 {
		t.Errorf("the plan has the errors %q, want one with %q", got, remedy)
	}
	_, err := provisionrv1.NewManifestServiceClient(c.dialAs(admin)).Apply(t.Context(), &provisionrv1.ApplyRequest{
		Objects: []*provisionrv1.Object{moved},
	})
	if err = errs.FromRPC(err); !errs.Is(err, errs.Invalid) || !strings.Contains(errs.HintOf(err), remedy) {
		t.Errorf("got %v, want a refusal with the hint %q", err, remedy)
	}
}

func TestPlanWarnsOfAnUnknownNetwork(t *testing.T) {
	c, _, _ := twoClouds(t)
	got := c.planChanges(c.objectWith("Network", "east", "provider: east, cidr: 10.1.0.0/16, routedTo: [wets]"))[0]
	wantLines(t, "warnings", containing(got.Warnings, "wets"), "it names network wets, which does not exist")
}
