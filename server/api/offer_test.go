package api

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// sampleOffer returns a provider's offer of two machine types as spot instances, with an on-demand fallback.
func sampleOffer() *provisionrv1.Offer {
	choice := func(kind, id string, spot bool) *provisionrv1.Choice {
		c := &provisionrv1.Choice{
			Image: "ami-1", ImageName: "debian-12-amd64-20261101", Type: id, Cpus: 2, MemoryMib: 8192, Zone: "eu-central-1a",
			Network: "vpc-1", Subnet: "subnet-1", PriceClass: kind, Spot: spot,
		}
		if spot {
			c.MaxPrice = "0.045"
		}
		return c
	}
	return &provisionrv1.Offer{
		Choices:  []*provisionrv1.Choice{choice("spot", "m7i.large", true), choice("spot", "m6i.large", true), choice("on-demand", "m7i.large", false)},
		Warnings: []string{"the quota of 64 cpus is nearly used"}, Notes: []string{"type m7i.large: the cheapest"},
	}
}

func TestPlanShowsTheProvidersOffer(t *testing.T) {
	c := newCluster(t)
	cloud := c.addCloud("amazon", &fakeCloud{offer: sampleOffer(), caps: provider.Capabilities{UserDataLimit: 16384}, firewall: provider.FirewallPlan{
		Add: []string{"allow tcp 22 from 0.0.0.0/0"}, Remove: []string{"allow tcp 80 from 10.0.0.0/8"},
	}})
	api := provisionrv1.NewManifestServiceClient(c.dialAs(operator))
	objects := []*provisionrv1.Object{poolAt("web", 3, "amazon")}
	plan, err := api.Plan(t.Context(), &provisionrv1.PlanRequest{Objects: objects})
	c.must(err)
	want := []string{
		"image: debian-12-amd64-20261101 (ami-1)",
		"type: m7i.large: 2 cpus, 8192 MiB, then m6i.large: 2 cpus, 8192 MiB",
		"price: spot up to 0.045 an hour, then on-demand",
		"network: vpc-1",
		"zone: eu-central-1a, subnet subnet-1",
		"why: type m7i.large: the cheapest",
		"firewall: + allow tcp 22 from 0.0.0.0/0",
		"firewall: - allow tcp 80 from 10.0.0.0/8",
	}
	change := plan.Changes[0]
	if diff := cmp.Diff(want, change.Provider); diff != "" || len(change.Errors) > 0 {
		t.Errorf("provider details (-want +got):\n%s\nerrors = %v, want none", diff, change.Errors)
	}
	if !strings.Contains(strings.Join(change.Warnings, "\n"), "nearly used") {
		t.Errorf("warnings = %v, want the provider's quota warning", change.Warnings)
	}
	w := cloud.wish
	if w.GetCount() != 3 || w.GetPool() != "web" || w.GetNetwork().GetSpec().GetId() != "vpc-1" || w.GetClusterId() != c.store.Read().Cluster().GetId() {
		t.Errorf("request to the provider = %v, want 3 machines for this cluster's pool web in vpc-1", w)
	}
	_, err = api.Apply(t.Context(), &provisionrv1.ApplyRequest{Objects: objects})
	c.must(err)

	// No offer is requested for an unchanged pool.
	cloud.wish, cloud.firewall = nil, provider.FirewallPlan{}
	plan, err = api.Plan(t.Context(), &provisionrv1.PlanRequest{Objects: objects})
	c.must(err)
	if cloud.wish != nil || len(plan.Changes[0].Provider) > 0 {
		t.Errorf("plan of the unchanged pool = %v, want no offer", plan.Changes[0])
	}
}

// A permanent error from the provider refuses the apply. A temporary error is only a warning in the plan.
func TestApplyRefusesWhatTheProviderCannot(t *testing.T) {
	c := newCluster(t)
	cloud := c.addCloud("amazon", &fakeCloud{})
	api := provisionrv1.NewManifestServiceClient(c.dialAs(operator))
	for _, tt := range []struct {
		name     string
		cloud    fakeCloud
		wantKind errs.Kind // "" if the apply succeeds
		wantText string
	}{
		{"unknown type", fakeCloud{resolveErr: provider.Errorf(provider.Invalid, "no machine type m7.large; nearest: m7i.large")}, errs.Invalid,
			"nearest: m7i.large"},
		{"unknown network", fakeCloud{networkErr: provider.Errorf(provider.NotFound, "no VPC vpc-9")}, errs.Invalid, "vpc-9"},
		{"no credentials", fakeCloud{resolveErr: provider.Errorf(provider.Unauthorized, "aws: no credentials in the default chain")},
			errs.Invalid, "default chain"},
		{"quota", fakeCloud{resolveErr: provider.Errorf(provider.QuotaExceeded, "32 cpus allowed, 30 used, 6 needed")}, errs.Exhausted, "32 cpus"},
		{"large user-data", fakeCloud{offer: sampleOffer(), caps: provider.Capabilities{UserDataLimit: 1000}}, errs.Invalid,
			"the provider's limit is 1000"},
		{"out of capacity", fakeCloud{resolveErr: provider.Errorf(provider.NoCapacity, "none now")}, "", "none now"},
		{"throttled", fakeCloud{resolveErr: provider.Errorf(provider.RateLimited, "too fast")}, "", "too fast"},
		{"unreachable", fakeCloud{resolveErr: provider.Errorf(provider.Unknown, "connection refused")}, "", "cannot be checked: connection refused"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			*cloud = tt.cloud
			objects := []*provisionrv1.Object{poolAt("p-"+strings.ReplaceAll(tt.name, " ", "-"), 3, "amazon")}
			plan, err := api.Plan(t.Context(), &provisionrv1.PlanRequest{Objects: objects})
			c.must(err)
			texts := plan.Changes[0].Warnings
			if tt.wantKind != "" {
				texts = plan.Changes[0].Errors
			}
			if !strings.Contains(strings.Join(texts, "\n"), tt.wantText) {
				t.Errorf("plan = %v, want it to mention %q", plan.Changes[0], tt.wantText)
			}
			_, err = api.Apply(t.Context(), &provisionrv1.ApplyRequest{Objects: objects})
			err = errs.FromRPC(err)
			if tt.wantKind == "" {
				c.must(err)
			} else if !errs.Is(err, tt.wantKind) || !strings.Contains(err.Error(), tt.wantText) || errs.HintOf(err) == "" {
				t.Errorf("apply = %v, want kind %s with %q and a hint", err, tt.wantKind, tt.wantText)
			}
			if made := c.store.Read().Pool(objects[0].GetPool().Metadata.Name) != nil; made != (tt.wantKind == "") {
				t.Errorf("pool exists = %t, want %t", made, !made)
			}
		})
	}
}

func TestScalingDownIgnoresTheQuota(t *testing.T) {
	c := newCluster(t)
	cloud := c.addCloud("amazon", &fakeCloud{offer: sampleOffer()})
	api := provisionrv1.NewManifestServiceClient(c.dialAs(operator))
	apply := func(size uint32) error {
		_, err := api.Apply(t.Context(), &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{poolAt("web", size, "amazon")}})
		return err
	}
	c.must(apply(2))
	c.addMachine("web", 1)
	c.addMachine("web", 2)
	*cloud = fakeCloud{resolveErr: provider.Errorf(provider.QuotaExceeded, "all used")}
	c.must(apply(1))
	if err := errs.FromRPC(apply(3)); !errs.Is(err, errs.Exhausted) {
		t.Errorf("scaling up: got %v, want Exhausted", err)
	}
}

// A pool is checked against a provider and a network from the same manifest, although they are not applied yet.
func TestPlanOfNewProvider(t *testing.T) {
	c := newCluster(t)
	trial := c.clouds.set("trial", &fakeCloud{offer: sampleOffer()})
	api := provisionrv1.NewManifestServiceClient(c.dialAs(admin))
	plan, err := api.Plan(t.Context(), &provisionrv1.PlanRequest{Objects: append(cloudObjects("new"), poolAt("web", 1, "new"))})
	c.must(err)
	if change := plan.Changes[2]; len(change.Provider) == 0 || trial.wish.GetNetwork().GetMetadata().GetName() != "new" || len(c.clouds.tried) != 1 {
		t.Errorf("plan = %v, want an offer for the new network from one trial of the new provider", change)
	}
	// A qemu provider cannot be tried out before it is applied, so the plan only warns.
	vms := []*provisionrv1.Object{
		{Kind: &provisionrv1.Object_Provider{Provider: &provisionrv1.Provider{
			Metadata: &provisionrv1.Metadata{Name: "vms"}, Spec: &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Qemu{Qemu: &provisionrv1.QemuProvider{}}},
		}}},
		{Kind: &provisionrv1.Object_Network{Network: &provisionrv1.Network{
			Metadata: &provisionrv1.Metadata{Name: "vms"}, Spec: &provisionrv1.NetworkSpec{Provider: "vms", Cidr: "10.89.0.0/24", Managed: true},
		}}},
		poolAt("vm", 1, "vms"),
	}
	plan, err = api.Plan(t.Context(), &provisionrv1.PlanRequest{Objects: vms})
	c.must(err)
	if w := plan.Changes[2].Warnings; len(w) != 1 || !strings.Contains(w[0], "not applied yet") {
		t.Errorf("plan = %v, want one warning that the provider is not applied yet", plan.Changes[2])
	}
}
