package spec

import (
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/spec/wording"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// checkMachines checks hardware, image and placement by the rules that all kinds of provider share.
func checkMachines(d *document, spec *provisionrv1.PoolSpec) {
	h := spec.GetHardware()
	checkTypes(d, "spec.hardware.types", h.GetTypes())
	if root := h.GetRootDisk(); root.GetSizeGib() != 0 {
		d.complain("spec.hardware.rootDisk.sizeGib", "use spec.hardware.diskGib", "cannot be set for the root disk")
	}
	checkDisk(d, "spec.hardware.rootDisk", h.GetRootDisk())
	for i, disk := range h.GetDisks() {
		p := at("spec.hardware.disks", i)
		if disk.GetSizeGib() == 0 {
			d.complain(p+".sizeGib", "for example sizeGib: 100", "is missing")
		}
		checkDisk(d, p, disk)
	}
	checkImage(d, "spec.image", spec.GetImage())
	checkPlacementWords(d, "spec.placement", spec.GetPlacement())
	checkSpot(d, "spec.spot", spec.GetSpot())
	checkPlaces(d, spec)
}

func checkTypes(d *document, path string, types []string) {
	for i, t := range types {
		checkWord(d, at(path, i), t, "a machine type", "for example m7i.large")
	}
}

func checkPlacementWords(d *document, path string, p *provisionrv1.Placement) {
	for i, z := range p.GetZones() {
		checkWord(d, at(path+".zones", i), z, "a zone", "for example eu-central-1a")
	}
	for _, f := range []struct{ name, is string }{
		{"group", p.GetGroup()}, {"keyPair", p.GetKeyPair()}, {"identity", p.GetIdentity()}, {"publicNetwork", p.GetPublicNetwork()},
	} {
		checkLine(d, join(path, f.name), f.is)
	}
}

func checkSpot(d *document, path string, spot *provisionrv1.Spot) {
	if v, err := strconv.ParseFloat(spot.GetMaxPrice(), 64); err == nil && v == 0 {
		d.complain(path+".maxPrice", "leave it out to pay at most the on-demand price", "must be greater than zero, not %s", wording.Show(spot.GetMaxPrice()))
	}
	if spot.GetReturnAfter() != nil && !spot.GetFallback() {
		d.complain(path+".returnAfter", "set spot.fallback, or leave it out", "needs fallback: without it no machine runs on demand")
	}
}

func checkDisk(d *document, path string, disk *provisionrv1.Disk) {
	if disk.GetType() != "" {
		checkWord(d, path+".type", disk.GetType(), "a type of disk", "for example gp3")
	}
}

// checkWord rejects characters that cannot occur in a provider's identifier.
func checkWord(d *document, path, word, what, hint string) {
	if strings.ContainsAny(word, " \t,;\"'`$&|<>") || hasControl(word) {
		d.complain(path, hint, "%s is not %s", wording.Show(word), what)
	}
}

// selector is one way to choose an image.
type selector struct{ name, value string }

func selectors(i *provisionrv1.Image) []selector {
	all := []selector{
		{"id", i.GetId()}, {"parameter", i.GetParameter()}, {"family", i.GetFamily()}, {"url", i.GetUrl()}, {"name", i.GetName()},
	}
	return slices.DeleteFunc(all, func(s selector) bool { return s.value == "" })
}

func checkImage(d *document, path string, i *provisionrv1.Image) {
	if i == nil {
		return
	}
	given := selectors(i)
	var names []string
	for _, s := range given {
		names = append(names, s.name)
		if s.name != "url" && s.name != "name" {
			checkWord(d, join(path, s.name), s.value, "an image's "+s.name, "")
		}
	}
	by := ""
	if len(names) == 1 {
		by = names[0]
	}
	switch {
	case len(names) > 1:
		d.complain(path, "keep only one of them", "cannot combine %s", wording.List(names))
		return
	case by == "" && (i.GetOwner() != "" || i.GetSha256() != ""):
		d.complain(path, "set id, parameter, family, url or name", "does not select an image")
		return
	case i.GetOwner() != "" && by != "name" && by != "family":
		d.complain(path+".owner", "remove it", "cannot be combined with %s", by)
	case i.GetSha256() != "" && by != "url":
		d.complain(path+".sha256", "remove it", "requires url")
	case by == "url" && i.GetSha256() == "":
		d.complain(path+".sha256", "the output of `sha256sum FILE`", "is missing")
	case by == "name" && strings.Trim(i.GetName(), "*? ") == "":
		d.complain(path+".name", "for example debian-12-amd64-*", "%s matches every image", wording.Show(i.GetName()))
	}
	checkLine(d, path+".name", i.GetName())
	checkLine(d, path+".owner", i.GetOwner())
}
