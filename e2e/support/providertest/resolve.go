package providertest

import (
	"cmp"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// resolveHardware checks Resolve, which turns a wish (the requirements for a pool's machines) into choices of machine type, image and
// zone. The result must be deterministic and meet the hardware requirements, and Resolve must create nothing.
func (r *run) resolveHardware(t *testing.T, p provider.Provider) {
	w := r.wish(t, p, 1)
	if first, second := r.resolve(t, p, w), r.resolve(t, r.New(t, r.cluster), w); !equalChoices(first, second) {
		t.Errorf("the same wish resolved to %v, then to %v", first, second)
	}
	// A pool pins its image by the ID in the choice. Providers on a server's own host cannot select an image by ID.
	capabilities := p.Capabilities()
	isCloud := !capabilities.HostBound && !capabilities.Adopted
	if isCloud || capabilities.Grouped {
		selected := r.resolve(t, p, w)
		if pinned := r.resolve(t, p, provider.WithImage(w, selected[0].GetImage())); !equalChoices(selected, pinned) {
			t.Errorf("the selector resolved to %v, and its image's ID to %v", selected, pinned)
		}
	}
	w.Hardware = &provisionrv1.Hardware{Cpus: 2, MemoryMib: 3000}
	choices := r.resolve(t, p, w)
	for _, c := range choices {
		if c.GetCpus() < 2 || c.GetMemoryMib() < 3000 {
			t.Errorf("2 processors and 3000 MiB resolved to %d and %d (%s)", c.GetCpus(), c.GetMemoryMib(), typeName(c))
		}
		if c.GetSpot() {
			t.Errorf("spot capacity was offered that nobody asked for: %v", c)
		}
		hasImage := c.GetImageName() != "" || c.GetImage() != ""
		if c.GetPriceClass() == "" || !hasImage {
			t.Errorf("choice = %v, want a price class and an image", c)
		}
	}
	w.Hardware.Architecture = "arm64"
	if offer, err := p.Resolve(t.Context(), w); err != nil {
		wantErrorKind(t, "Resolve for arm64", err, provider.Invalid)
	} else if a := offer.GetChoices()[0].GetArchitecture(); a != "arm64" {
		t.Errorf("arm64 resolved to %q", a)
	}
	if len(r.list(t, p)) != 0 {
		t.Error("Resolve created resources, want none")
	}
}

func equalChoices(a, b []*provisionrv1.Choice) bool {
	return proto.Equal(&provisionrv1.Offer{Choices: a}, &provisionrv1.Offer{Choices: b})
}

func typeName(c *provisionrv1.Choice) string { return cmp.Or(c.GetTypeName(), c.GetType()) }

// resolveType checks that a machine type can be requested by name, and is rejected if it is too small or misspelt.
func (r *run) resolveType(t *testing.T, p provider.Provider) {
	w := r.wish(t, p, 1)
	known := typeName(r.resolve(t, p, w)[0])
	if known == "" {
		t.Fatal("the provider has no machine types")
	}
	w.Hardware = &provisionrv1.Hardware{Types: []string{known}, Architecture: w.GetHardware().GetArchitecture()}
	for _, c := range r.resolve(t, p, w) {
		if typeName(c) != known {
			t.Errorf("type %s resolved to %s", known, typeName(c))
		}
	}
	first := r.resolve(t, p, w)[0]
	if first.GetZone() != "" {
		zonal := proto.CloneOf(w)
		zonal.Placement = cmp.Or(zonal.Placement, &provisionrv1.Placement{})
		zonal.Placement.Zones = []string{first.GetZone()}
		once := r.resolve(t, p, zonal)
		zonal.Placement.Zones = append(zonal.Placement.Zones, first.GetZone())
		if twice := r.resolve(t, p, zonal); !equalChoices(once, twice) {
			t.Errorf("a zone that is named twice resolved to %v, want %v", twice, once)
		}
	}
	w.Hardware.Cpus = first.GetCpus() + 1
	_, err := p.Resolve(t.Context(), w)
	wantErrorKind(t, "Resolve of a type with too few processors", err, provider.Invalid)
	w.Hardware.Types = []string{known[:len(known)-1]}
	r.checkTypoRejected(t, p, w, "a machine type", known)
}

func (r *run) checkTypoRejected(t *testing.T, p provider.Provider, w *provisionrv1.Wish, what, nearest string) {
	t.Helper()
	_, err := p.Resolve(t.Context(), w)
	if wantErrorKind(t, "Resolve of "+what+" that is misspelt", err, provider.Invalid) && !strings.Contains(err.Error(), nearest) {
		t.Errorf("%q does not suggest %s", err, nearest)
	}
}

func (r *run) resolveTypos(t *testing.T, p provider.Provider) {
	for _, typo := range r.Typos {
		w := r.wish(t, p, 1)
		typo.Change(w)
		r.checkTypoRejected(t, p, w, typo.Name, typo.Nearest)
	}
}

// resolveSpot checks that spot choices come first, and that on-demand choices are offered only as a requested fallback.
func (r *run) resolveSpot(t *testing.T, p provider.Provider) {
	w := r.wish(t, p, 1)
	for _, c := range r.resolve(t, p, withSpot(w, false)) {
		if !c.GetSpot() {
			t.Errorf("a wish for spot capacity alone resolved to %v", c)
		}
	}
	choices := r.resolve(t, p, withSpot(w, true))
	if !choices[0].GetSpot() || choices[len(choices)-1].GetSpot() {
		t.Errorf("a wish for spot capacity with a fallback resolved to %v, want spot first and on-demand last", choices)
	}
	sawOnDemand := false
	for _, c := range choices {
		if sawOnDemand && c.GetSpot() {
			t.Error("spot capacity comes after the fallback")
		}
		sawOnDemand = sawOnDemand || !c.GetSpot()
	}
}

func (r *run) resolveQuota(t *testing.T, p provider.Provider) {
	const room = 2
	r.Cloud.Quota(t, room)
	r.resolve(t, p, r.wish(t, p, room))
	_, err := p.Resolve(t.Context(), r.wish(t, p, room+1))
	wantErrorKind(t, "Resolve of more machines than the quota allows", err, provider.QuotaExceeded)
}

// launchAndAwaitRunning launches a machine, and waits until it is listed as running.
func (r *run) launchAndAwaitRunning(t *testing.T, p provider.Provider, request provider.LaunchRequest) provider.Instance {
	i := r.launch(t, p, request)
	r.awaitList(t, p, "it runs", func(all map[string]provider.Instance) bool { return all[i.MachineID].State == provider.Running })
	return i
}

// quotaCountsOnce requires that a pool which has all its machines needs no more of any quota.
func (r *run) quotaCountsOnce(t *testing.T, p provider.Provider) {
	a, b := r.launchAndAwaitRunning(t, p, r.request(t, p)), r.launchAndAwaitRunning(t, p, r.request(t, p))
	r.Cloud.Quota(t, 0)
	wish := r.wish(t, p, 2)
	choice := r.resolve(t, p, wish)[0]
	var findings provider.Findings
	if checker, ok := p.(provider.Checker); ok {
		findings = checker.Check(t.Context(), wish, choice)
	}
	for _, f := range findings {
		if detail := f.GetDetail(); strings.HasSuffix(detail, " needed") && !strings.HasSuffix(detail, " 0 needed") {
			t.Errorf("%s: %s, want 0 needed", f.GetSubject(), detail)
		}
	}
	r.terminate(t, p, a)
	r.terminate(t, p, b)
}
