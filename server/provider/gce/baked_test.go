package gce_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// onlyForBaking are the permissions that Check reports only for a pool that builds (bakes) its own images.
var onlyForBaking = []string{"compute.disks.useReadOnly", "compute.images.create", "compute.images.delete", "compute.images.setLabels"}

func TestCheckOfAPoolThatBakes(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	_, all := documentedPermissions()
	h.SetPermissions(allBut(all, onlyForBaking...))
	found := h.newProvider(t, cluster, true).Check(t.Context(), newWish(withPublicIP, func(w *provisionrv1.Wish) { w.Bakes = true }), nil)
	if got := subjects(found, provisionrv1.ProviderFinding_OUTCOME_MISSING); strings.Join(got, " ") != strings.Join(onlyForBaking, " ") {
		t.Errorf("missing permissions = %q, want %q", got, onlyForBaking)
	}
}

func TestImageBeyondTheQuotaFailsWithItsReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &harness{Server: gcetest.Start(t, gcetest.Config{Pipe: true})}
		h.http = h.Client
		h.SetQuota(gcetest.Global, "IMAGES", 0)
		p := h.newProvider(t, cluster, true)
		made, err := p.Launch(t.Context(), requestFor(t, p, "b-1", newWish()))
		if err != nil || !h.PowerOff("pv-b-1") {
			t.Fatalf("no machine to power off: %v", err)
		}
		capture := provider.Capture{MachineID: "b-1", ProviderID: made.ProviderID, Key: "abc"}
		// The first call starts the operation, and the second reports its failure.
		_, err = p.Capture(t.Context(), capture)
		time.Sleep(provider.AfterOf(err))
		if _, err = p.Capture(t.Context(), capture); provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), "IMAGES") {
			t.Errorf("got %v, want Invalid with the quota's name", err)
		}
	})
}
