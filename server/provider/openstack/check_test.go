package openstack

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/openstacktest"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// debianWish returns the minimal requirements of a pool of Debian machines.
func debianWish() *provisionrv1.Wish {
	return &provisionrv1.Wish{Pool: "web", Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"}}
}

func TestCheckReportsOutboundRoute(t *testing.T) {
	const ok, missing = provisionrv1.ProviderFinding_OUTCOME_OK, provisionrv1.ProviderFinding_OUTCOME_MISSING
	const unknown = provisionrv1.ProviderFinding_OUTCOME_UNKNOWN
	for wantDetail, test := range map[string]struct {
		change func(*fakeCloud, *provisionrv1.Wish)
		want   provisionrv1.ProviderFinding_Outcome
	}{
		"has no router":           {func(*fakeCloud, *provisionrv1.Wish) {}, missing},
		"has no external gateway": {func(c *fakeCloud, _ *provisionrv1.Wish) { c.AddRouter(nil) }, missing},
		"through router edge":     {func(c *fakeCloud, _ *provisionrv1.Wish) { c.AddRouter(object{"network_id": "public"}) }, ok},
		"translates no addresses": {func(c *fakeCloud, _ *provisionrv1.Wish) {
			c.AddRouter(object{"network_id": "public", "enable_snat": false})
		},
			unknown},
		"this project can see": {func(c *fakeCloud, _ *provisionrv1.Wish) { c.Foreign = 1 }, unknown}, // another project's network
		"httpProxy": {func(_ *fakeCloud, w *provisionrv1.Wish) {
			w.Network = &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{HttpProxy: "http://proxy.test"}}
		}, ok},
	} {
		c, w := newFakeCloud(), debianWish()
		test.change(c, w)
		p := c.provider(t, "c1").(*Provider)
		found := p.Check(t.Context(), w, nil)
		if got := found[len(found)-1]; got.GetOutcome() != test.want || !strings.Contains(got.GetDetail(), wantDetail) {
			t.Errorf("got %v, want %s and %q", got, test.want, wantDetail)
		}
		if offer, err := p.Resolve(t.Context(), w); err != nil || (len(offer.GetWarnings()) > 0) != (test.want == missing) {
			t.Errorf("%s: warnings = %q, %v; want a warning only if the route is missing", wantDetail, offer.GetWarnings(), err)
		}
	}
}

func TestCheckNamesEachQuota(t *testing.T) {
	c, w := newFakeCloud(), debianWish()
	c.AddRouter(object{"network_id": "public"})
	c.Answers("/compute/v2.1/limits",
		object{"limits": object{"absolute": object{"maxTotalInstances": -1, "maxTotalCores": 5, "maxTotalRAMSize": 3072}}})
	c.Answers("/volume/v3/p/limits",
		object{"limits": object{"absolute": object{"maxTotalVolumes": 3, "maxTotalVolumeGigabytes": 100, "totalGigabytesUsed": 71}}})
	quota := func(used, limit int) object { return object{"used": used, "reserved": 0, "limit": limit} }
	c.Answers("/network/v2.0/quotas/p/details.json", object{"quota": object{
		"port": quota(0, 3), "security_group": quota(1, 10), "security_group_rule": quota(95, 100), "floatingip": quota(0, 2),
	}})
	// Three machines need 6 cores, about 10 rules, 3 floating IPs and 30 GiB of volumes, which exceeds those four quotas.
	w.Count, w.Hardware = 3, &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{SizeGib: 10}}}
	w.Placement = &provisionrv1.Placement{PublicAddress: true}
	var got []string
	for _, f := range c.provider(t, "c1").(*Provider).Check(t.Context(), w, &provisionrv1.Choice{Cpus: 2, MemoryMib: 1024}) {
		if f.GetOutcome() != provisionrv1.ProviderFinding_OUTCOME_OK {
			got = append(got, f.GetSubject())
		}
	}
	if want := []string{"cores", "security_group_rule", "floatingip", "gigabytes"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCheckNamesAServiceThatRefuses(t *testing.T) {
	c := newFakeCloud()
	c.ListImages = func(string) any { return openstacktest.Refusal{Status: 403, Message: "Policy does not allow it."} }
	found := c.provider(t, "c1").(*Provider).Check(t.Context(), debianWish(), nil)
	if f := found[2]; f.GetTopic() != provider.Permission || f.GetSubject() != "image (glance)" ||
		f.GetOutcome() != provisionrv1.ProviderFinding_OUTCOME_MISSING {
		t.Errorf("got %v, want a missing permission for glance", f)
	}
}

func TestCommunityImageNeedsItsOwner(t *testing.T) {
	c := newFakeCloud()
	c.ListImages = func(visibility string) any {
		if visibility != "community" {
			return object{"images": []object{}}
		}
		return object{"images": []object{{"id": "img", "name": "debian-12", "status": "active", "owner": "alice"}}}
	}
	for want, image := range map[string]*provisionrv1.Image{
		"":                         {Name: "debian-*", Owner: "alice"},
		"set image.owner":          {Name: "debian-*"},
		"project bob has no image": {Name: "debian-*", Owner: "bob"},
		"no image of debian 12":    nil,
	} {
		w := debianWish()
		w.Image = image
		_, err := c.provider(t, "c1").Resolve(t.Context(), w)
		wrongText := err != nil && !strings.Contains(err.Error(), want)
		if (err == nil) != (want == "") || wrongText {
			t.Errorf("%v: got %v, want %q", image, err, want)
		}
	}
}

// TestEverywhere launches the pool that e2e/clouds launches on the other clouds.
func TestEverywhere(t *testing.T) {
	pool, err := os.ReadFile("../../../e2e/machines/testdata/everywhere.yaml")
	if err != nil {
		t.Fatal(err)
	}
	manifest := "{apiVersion: provisionr/v1, kind: Provider, metadata: {name: cloud}, spec: {openstack: {}}}\n---\n" +
		strings.NewReplacer("PROVIDER", "cloud", "NETWORK", "cloud").Replace(string(pool))
	objects, err := spec.Parse("everywhere.yaml", []byte(manifest))
	if err != nil {
		t.Fatal(err)
	}
	s, r := objects[1].GetPool().GetSpec(), requestWithDisks("m-everywhere")
	p := newFakeCloud().provider(t, "c1")
	offer, err := p.Resolve(t.Context(), &provisionrv1.Wish{Pool: "web", Os: s.GetOs(), Hardware: s.GetHardware(), Count: s.GetSize()})
	if err != nil {
		t.Fatal(err)
	}
	r.Request.Hardware, r.Request.Choice = s.GetHardware(), offer.GetChoices()[0]
	if i, err := p.Launch(t.Context(), r); err != nil || i.ProviderID == "" {
		t.Errorf("got %v, %v, want an instance", i, err)
	}
}
