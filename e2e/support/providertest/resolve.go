package providertest

import (
	"cmp"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

func (r *run) resolveHardware(t *testing.T, p provider.Provider) {
	w := r.wish(t, p, 1)
	if first, second := r.resolve(t, p, w), r.resolve(t, r.New(t, r.cluster), w); !equal(first, second) {
		t.Errorf("the same wish came to %v, then to %v", first, second)
	}
	// A pool pins its image by the ID that the choice has. Providers on a server's own host have no IDs to ask for.
	if c := p.Capabilities(); c.Grouped || !c.HostBound && !c.Adopted {
		selected := r.resolve(t, p, w)
		if pinned := r.resolve(t, p, provider.WithImage(w, selected[0].GetImage())); !equal(selected, pinned) {
			t.Errorf("the selector came to %v, and its image's ID to %v", selected, pinned)
		}
	}
	w.Hardware = &provisionrv1.Hardware{Cpus: 2, MemoryMib: 3000}
	choices := r.resolve(t, p, w)
	for _, c := range choices {
		if c.GetCpus() < 2 || c.GetMemoryMib() < 3000 {
			t.Errorf("2 processors and 3000 MiB came to %d and %d (%s)", c.GetCpus(), c.GetMemoryMib(), name(c))
		}
		if c.GetSpot() {
			t.Errorf("spot capacity was offered that nobody asked for: %v", c)
		}
		if c.GetPriceClass() == "" || c.GetImageName() == "" && c.GetImage() == "" {
			t.Errorf("nobody can tell what this choice is: %v", c)
		}
	}
	w.Hardware.Architecture = "arm64"
	if offer, err := p.Resolve(t.Context(), w); err != nil {
		wants(t, "Resolve for arm64", err, provider.Invalid)
	} else if a := offer.GetChoices()[0].GetArchitecture(); a != "arm64" {
		t.Errorf("arm64 came to %q", a)
	}
	if len(r.list(t, p)) != 0 {
		t.Error("Resolve made something")
	}
}

func equal(a, b []*provisionrv1.Choice) bool {
	return proto.Equal(&provisionrv1.Offer{Choices: a}, &provisionrv1.Offer{Choices: b})
}

func name(c *provisionrv1.Choice) string { return cmp.Or(c.GetTypeName(), c.GetType()) }

// resolveType takes machine types by name, in order, and refuses one that is misspelt.
func (r *run) resolveType(t *testing.T, p provider.Provider) {
	w := r.wish(t, p, 1)
	known := name(r.resolve(t, p, w)[0])
	if known == "" {
		t.Fatal("the provider has no machine types")
	}
	w.Hardware = &provisionrv1.Hardware{Types: []string{known}, Architecture: w.GetHardware().GetArchitecture()}
	for _, c := range r.resolve(t, p, w) {
		if name(c) != known {
			t.Errorf("type %s came to %s", known, name(c))
		}
	}
	first := r.resolve(t, p, w)[0]
	if first.GetZone() != "" {
		zonal := proto.CloneOf(w)
		zonal.Placement = cmp.Or(zonal.Placement, &provisionrv1.Placement{})
		zonal.Placement.Zones = []string{first.GetZone()}
		once := r.resolve(t, p, zonal)
		zonal.Placement.Zones = append(zonal.Placement.Zones, first.GetZone())
		if twice := r.resolve(t, p, zonal); !equal(once, twice) {
			t.Errorf("a zone that is named twice came to %v, want %v", twice, once)
		}
	}
	w.Hardware.Cpus = first.GetCpus() + 1
	_, err := p.Resolve(t.Context(), w)
	wants(t, "Resolve of a type with too few processors", err, provider.Invalid)
	w.Hardware.Types = []string{known[:len(known)-1]}
	r.typo(t, p, w, "a machine type", known)
}

func (r *run) typo(t *testing.T, p provider.Provider, w *provisionrv1.Wish, what, nearest string) {
	t.Helper()
	_, err := p.Resolve(t.Context(), w)
	if wants(t, "Resolve of "+what+" that is misspelt", err, provider.Invalid) && !strings.Contains(err.Error(), nearest) {
		t.Errorf("%q does not offer %s", err, nearest)
	}
}

func (r *run) resolveTypos(t *testing.T, p provider.Provider) {
	for _, typo := range r.Typos {
		w := r.wish(t, p, 1)
		typo.Change(w)
		r.typo(t, p, w, typo.Name, typo.Nearest)
	}
}

// resolveSpot wants spot capacity first, and any other just as a fallback.
func (r *run) resolveSpot(t *testing.T, p provider.Provider) {
	w := r.wish(t, p, 1)
	for _, c := range r.resolve(t, p, spot(w, false)) {
		if !c.GetSpot() {
			t.Errorf("a wish for spot capacity alone came to %v", c)
		}
	}
	choices := r.resolve(t, p, spot(w, true))
	if !choices[0].GetSpot() || choices[len(choices)-1].GetSpot() {
		t.Errorf("a wish for spot capacity with a fallback came to %v", choices)
	}
	fallen := false
	for _, c := range choices {
		if fallen && c.GetSpot() {
			t.Error("spot capacity comes after the fallback")
		}
		fallen = fallen || !c.GetSpot()
	}
}

func (r *run) resolveQuota(t *testing.T, p provider.Provider) {
	const room = 2
	r.Cloud.Quota(t, room)
	r.resolve(t, p, r.wish(t, p, room))
	_, err := p.Resolve(t.Context(), r.wish(t, p, room+1))
	wants(t, "Resolve of more machines than the quota allows", err, provider.QuotaExceeded)
}

// running launches a machine, and waits until it is listed as running.
func (r *run) running(t *testing.T, p provider.Provider, request provider.LaunchRequest) provider.Instance {
	i := r.launch(t, p, request)
	r.until(t, p, "it runs", func(all map[string]provider.Instance) bool { return all[i.MachineID].State == provider.Running })
	return i
}

// quotaCountsOnce requires that a pool which has all its machines needs no more of any quota.
func (r *run) quotaCountsOnce(t *testing.T, p provider.Provider) {
	a, b := r.running(t, p, r.request(t, p)), r.running(t, p, r.request(t, p))
	r.Cloud.Quota(t, 0)
	wish := r.wish(t, p, 2)
	choice := r.resolve(t, p, wish)[0]
	var findings provider.Findings
	if checker, ok := p.(provider.Checker); ok {
		findings = checker.Check(t.Context(), wish, choice)
	}
	for _, f := range findings {
		if detail := f.GetDetail(); strings.HasSuffix(detail, " needed") && !strings.HasSuffix(detail, " 0 needed") {
			t.Errorf("%s: %s", f.GetSubject(), detail)
		}
	}
	r.terminate(t, p, a)
	r.terminate(t, p, b)
}
