package gce_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	"github.com/provisionr/provisionr/internal/api/permissions"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// documentedPermissions returns the IAM permissions that the manual lists for every pool, and for all features together.
func documentedPermissions() (basic, all []string) {
	return permissions.GCE.With().Names(), permissions.GCE.Names()
}

func allBut(all []string, names ...string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(name string) bool { return slices.Contains(names, name) })
}

func TestSmallestPoolNeedsOnlyTheBasicPermissions(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p, ctx := h.newProvider(t, cluster, true), t.Context()
	basic, _ := documentedPermissions()
	r := requestFor(t, p, "m-1", newWish())
	for _, implied := range []string{"compute.instances.setMetadata", "compute.subnetworks.use", "compute.disks.setLabels"} {
		h.SetPermissions(allBut(basic, implied))
		if _, err := p.Launch(ctx, r); provider.KindOf(err) != provider.Unauthorized || !strings.Contains(err.Error(), implied) {
			t.Errorf("without %s: got %v, want an Unauthorized error that names the permission", implied, err)
		}
	}
	h.SetPermissions(basic)
	p = h.newProvider(t, cluster, true)
	_, networkErr := p.EnsureNetwork(ctx, &provisionrv1.Network{})
	firewallErr := p.EnsureFirewall(ctx, allowing("22 10.0.0.0/8"))
	made, launchErr := p.Launch(ctx, requestFor(t, p, "m-1", newWish()))
	_, consoleErr := p.Console(ctx, "m-1", made.ProviderID)
	listed := len(listAll(t, p))
	err := errors.Join(networkErr, firewallErr, launchErr, consoleErr, p.Restart(ctx, "m-1", made.ProviderID), p.Terminate(ctx, "m-1", ""),
		p.DeleteFirewall(ctx, "web"))
	if err != nil || listed != 1 {
		t.Errorf("listed %d machines, error %v; want 1 and no error", listed, err)
	}
}

// TestEgressWarnings checks when Resolve warns that machines may not reach the internet. An empty want means no warning.
func TestEgressWarnings(t *testing.T) {
	nat := func(n compute.RouterNat) func(*gcetest.Server) {
		return func(s *gcetest.Server) { s.SetNATs("default", &n) }
	}
	natForSubnet := func(subnet string) func(*gcetest.Server) {
		return nat(compute.RouterNat{SourceSubnetworkIpRangesToNat: "LIST_OF_SUBNETWORKS",
			Subnetworks: []*compute.RouterNatSubnetworkToNat{{Name: "subnetworks/" + subnet}}})
	}
	appliance := func(tags ...string) func(*gcetest.Server) {
		return func(s *gcetest.Server) {
			s.ChangeRoutes(func(all []*compute.Route) []*compute.Route {
				own := *all[0]
				own.NextHopGateway, own.NextHopIp, own.Priority, own.Tags = "", "10.156.0.2", 100, tags
				return append(all, &own)
			})
		}
	}
	everything := compute.RouterNat{SourceSubnetworkIpRangesToNat: "ALL_SUBNETWORKS_ALL_IP_RANGES"}
	private := everything
	private.Type = "PRIVATE"
	basic, _ := documentedPermissions()
	const noNAT = "subnetwork default has no Cloud NAT"
	for name, test := range map[string]struct {
		setUp func(*gcetest.Server)
		wish  *provisionrv1.Wish
		want  string
	}{
		"a new project":    {nil, newWish(), noNAT},
		"a public address": {nil, newWish(withPublicIP), ""},
		"a proxy": {nil, newWish(inNetwork("default"), func(w *provisionrv1.Wish) {
			w.Network.Spec.HttpProxy = "http://proxy.test"
		}), ""},
		"NAT":                         {nat(everything), newWish(), ""},
		"private NAT":                 {nat(private), newWish(), noNAT},
		"NAT of another network":      {nat(everything), newWish(inNetwork(gcetest.DualNetwork)), "subnetwork dual has no Cloud NAT"},
		"NAT of the subnetwork":       {natForSubnet("default"), newWish(), ""},
		"NAT of another subnetwork":   {natForSubnet("other"), newWish(), noNAT},
		"an appliance":                {appliance(), newWish(), ""},
		"an appliance for other tags": {appliance("others"), newWish(), noNAT},
		"cannot list routers":         {func(s *gcetest.Server) { s.SetPermissions(basic) }, newWish(), "compute.routers.list"},
		"no route": {func(s *gcetest.Server) { s.ChangeRoutes(func([]*compute.Route) []*compute.Route { return nil }) }, newWish(),
			"no static default route"},
	} {
		h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
		if test.setUp != nil {
			test.setUp(h.Server)
		}
		offer, err := h.newProvider(t, cluster, true).Resolve(t.Context(), test.wish)
		if got := strings.Join(offer.GetWarnings(), "\n"); err != nil || (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, test.want)
		}
	}
}

// subjects returns the sorted subjects of the findings that have the outcome.
func subjects(all []*provisionrv1.ProviderFinding, outcome provisionrv1.ProviderFinding_Outcome) (names []string) {
	for _, f := range all {
		if f.GetOutcome() == outcome {
			names = append(names, f.GetSubject())
		}
	}
	slices.Sort(names)
	return names
}

func TestCheckCoversDocumentedPermissions(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	h.SetPermissions(nil)
	basic, all := documentedPermissions()
	balanced := permissions.GCE.With("load-balancers").Names()
	found := h.newProvider(t, cluster, true).Check(t.Context(), newWish(), nil)
	for outcome, want := range map[provisionrv1.ProviderFinding_Outcome][]string{
		provisionrv1.ProviderFinding_OUTCOME_MISSING: basic,
		provisionrv1.ProviderFinding_OUTCOME_WARNING: allBut(all, slices.Concat(balanced, onlyForBaking)...),
	} {
		if diff := cmp.Diff(slices.Sorted(slices.Values(want)), subjects(found, outcome)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", outcome, diff)
		}
	}
}

func TestCheckOfAPoolBehindABalancer(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	h.SetPermissions(nil)
	w := newWish(func(w *provisionrv1.Wish) { w.LoadBalancers = []*provisionrv1.LoadBalancer{{Name: "web"}} })
	missing := subjects(h.newProvider(t, cluster, true).Check(t.Context(), w, nil), provisionrv1.ProviderFinding_OUTCOME_MISSING)
	if diff := cmp.Diff(permissions.GCE.With("load-balancers").Names(), missing); diff != "" {
		t.Error(diff)
	}
}

func TestCheckNamesWhatIsMissing(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.newProvider(t, cluster, true)
	for _, w := range []*provisionrv1.Wish{newWish(withPublicIP), newWish(withPublicIP, inNetwork(gcetest.SharedNetwork))} {
		found := p.Check(t.Context(), w, requestFor(t, p, "m-1", w).Request.Choice)
		if ok := subjects(found, provisionrv1.ProviderFinding_OUTCOME_OK); len(ok) != len(found) || !slices.Contains(ok, "FIREWALLS") {
			t.Errorf("in a fully set up project: got %v, want only OK findings, including FIREWALLS", found)
		}
	}
	if !slices.ContainsFunc(h.Calls(),
		func(c gcetest.Call) bool { return c.URL == "/v1/projects/"+gcetest.HostProject+":testIamPermissions" }) {
		t.Error("permissions were not tested in the Shared VPC host project")
	}
	// Remove some permissions and lower two quotas.
	_, all := documentedPermissions()
	h.SetPermissions(allBut(all, "compute.instances.setTags", "compute.disks.use", "compute.addresses.use", "iam.serviceAccounts.actAs"))
	h.SetQuota(gcetest.Region, "CPUS", 5)
	h.SetQuota(gcetest.Global, "FIREWALLS", 3)
	found := p.Check(t.Context(), newWish(func(w *provisionrv1.Wish) {
		w.Count, w.Hardware = 3, &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{SizeGib: 10, Keep: true}}}
		w.Placement = &provisionrv1.Placement{Identity: "robot@test-project.iam.gserviceaccount.com"}
	}), nil)
	for outcome, want := range map[provisionrv1.ProviderFinding_Outcome][]string{
		provisionrv1.ProviderFinding_OUTCOME_MISSING: {"CPUS", "FIREWALLS", "compute.disks.use", "compute.instances.setTags", "way out"},
		provisionrv1.ProviderFinding_OUTCOME_WARNING: {"compute.addresses.use"},
		provisionrv1.ProviderFinding_OUTCOME_UNKNOWN: {"iam.serviceAccounts.actAs"},
	} {
		if got := subjects(found, outcome); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", outcome, got, want)
		}
	}
}

func TestCheckWithoutResourceManager(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	h.SetFault(func(c gcetest.Call) (f gcetest.Fault) {
		if strings.HasSuffix(c.URL, ":testIamPermissions") {
			f.Before = &gcetest.Answer{Status: 403, Reason: "accessNotConfigured"}
		}
		return f
	})
	found := h.newProvider(t, cluster, true).Check(t.Context(), newWish(withPublicIP), nil)
	missing := subjects(found, provisionrv1.ProviderFinding_OUTCOME_MISSING)
	if len(missing) > 0 || len(found) < 2 || !strings.Contains(found[0].GetDetail(), "enable cloudresourcemanager") {
		t.Errorf("got %v, want advice to enable Resource Manager, further findings, and nothing missing", found)
	}
}

func TestShieldedVMIsRequired(t *testing.T) {
	for _, required := range []bool{false, true} {
		h := &harness{Server: gcetest.Start(t, gcetest.Config{RequireShielded: required})}
		p := h.newProvider(t, cluster, true)
		for range 2 {
			if _, err := p.Launch(t.Context(), requestFor(t, p, "m-1", newWish())); err != nil {
				t.Fatal(err)
			}
		}
		if sent := h.Requested("pv-1"); len(sent) != 1 || (sent[0].ShieldedInstanceConfig != nil) != required {
			t.Errorf("required %v: %d instances, the first with %+v; want one, shielded only if required",
				required, len(sent), sent[0].ShieldedInstanceConfig)
		}
	}
}

func TestExternalIPv6(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.newProvider(t, cluster, true)
	for id, ipv6 := range map[string]bool{"m-4": false, "m-6": true} {
		w := newWish(inNetwork(gcetest.OpenNetwork), func(w *provisionrv1.Wish) { w.Placement = &provisionrv1.Placement{Ipv6: ipv6} })
		if made, err := p.Launch(t.Context(), requestFor(t, p, id, w)); err != nil || made.Address6.IsValid() != ipv6 {
			t.Errorf("with ipv6 %v: got %+v, %v; want an IPv6 address only if requested", ipv6, made, err)
		}
	}
}

func TestMachineTypeDeterminesDiskTypeAndQuota(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.newProvider(t, cluster, true)
	h.SetQuota(gcetest.Region, "SSD_TOTAL_GB", 5)
	h.SetQuota(gcetest.Region, "HDB_TOTAL_GB", 5)
	for want, hardware := range map[string]*provisionrv1.Hardware{
		"SSD_TOTAL_GB: 10 more are needed": {Types: []string{"c3-standard-4"}},
		"HDB_TOTAL_GB: 10 more are needed": {Types: []string{"n4-standard-80"}},
		"does not support disks of type hyperdisk-balanced: use pd-balanced": {
			Types: []string{"e2-medium"}, RootDisk: &provisionrv1.Disk{Type: "hyperdisk-balanced"},
		},
	} {
		if _, err := p.Resolve(t.Context(), newWish(func(w *provisionrv1.Wish) { w.Hardware = hardware })); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestRockyGetsEnoughMemoryAndDisk(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.newProvider(t, cluster, true)
	w := newWish(func(w *provisionrv1.Wish) { w.Os = &provisionrv1.OperatingSystem{Distribution: "rocky", Release: "9"} })
	r := requestFor(t, p, "m-1", w)
	if _, err := p.Launch(t.Context(), r); err != nil || r.Request.Choice.Type != "e2-small" || h.Disks()[0].SizeGb != 20 {
		t.Errorf("got a %s with %v, %v; want an e2-small with a 20 GiB disk", r.Request.Choice.Type, h.Disks(), err)
	}
	w.Hardware = &provisionrv1.Hardware{DiskGib: 10}
	if _, err := p.Resolve(t.Context(), w); provider.KindOf(err) != provider.Invalid ||
		!strings.Contains(err.Error(), "needs 20: raise hardware.diskGib") {
		t.Errorf("with a root disk of 10 GiB: got %v, want an Invalid error that asks for 20", err)
	}
}
