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
		d.addProblem("spec.hardware.rootDisk.sizeGib", "use spec.hardware.diskGib", "cannot be set for the root disk")
	}
	checkDisk(d, "spec.hardware.rootDisk", h.GetRootDisk())
	for i, disk := range h.GetDisks() {
		p := indexPath("spec.hardware.disks", i)
		if disk.GetSizeGib() == 0 {
			d.addProblem(p+".sizeGib", "for example sizeGib: 100", "is missing")
		}
		checkDisk(d, p, disk)
	}
	checkImage(d, "spec.image", spec.GetImage())
	checkPlacementNames(d, "spec.placement", spec.GetPlacement())
	checkSpot(d, "spec.spot", spec.GetSpot())
	checkPoolProviders(d, spec)
}

func checkTypes(d *document, path string, types []string) {
	for i, t := range types {
		checkIdentifier(d, indexPath(path, i), t, "a machine type", "for example m7i.large")
	}
}

func checkPlacementNames(d *document, path string, p *provisionrv1.Placement) {
	for i, z := range p.GetZones() {
		checkIdentifier(d, indexPath(path+".zones", i), z, "a zone", "for example eu-central-1a")
	}
	for _, f := range []struct{ name, value string }{
		{"group", p.GetGroup()}, {"keyPair", p.GetKeyPair()}, {"identity", p.GetIdentity()}, {"publicNetwork", p.GetPublicNetwork()},
	} {
		checkLine(d, join(path, f.name), f.value)
	}
}

func checkSpot(d *document, path string, spot *provisionrv1.Spot) {
	if v, err := strconv.ParseFloat(spot.GetMaxPrice(), 64); err == nil && v == 0 {
		d.addProblem(path+".maxPrice", "leave it out to pay at most the on-demand price",
			"must be greater than zero, not %s", wording.Show(spot.GetMaxPrice()))
	}
	if spot.GetReturnAfter() != nil && !spot.GetFallback() {
		d.addProblem(path+".returnAfter", "set spot.fallback, or leave it out", "needs fallback: without it no machine runs on demand")
	}
}

func checkDisk(d *document, path string, disk *provisionrv1.Disk) {
	if disk.GetType() != "" {
		checkIdentifier(d, path+".type", disk.GetType(), "a type of disk", "for example gp3")
	}
}

// checkIdentifier rejects characters that cannot occur in a provider's identifier.
func checkIdentifier(d *document, path, word, what, hint string) {
	if strings.ContainsAny(word, " \t,;\"'`$&|<>") || hasControl(word) {
		d.addProblem(path, hint, "%s is not %s", wording.Show(word), what)
	}
}

// imageSelector is one way to choose an image.
type imageSelector struct{ name, value string }

func imageSelectors(i *provisionrv1.Image) []imageSelector {
	all := []imageSelector{
		{"id", i.GetId()}, {"parameter", i.GetParameter()}, {"family", i.GetFamily()}, {"url", i.GetUrl()}, {"name", i.GetName()},
	}
	return slices.DeleteFunc(all, func(s imageSelector) bool { return s.value == "" })
}

func checkImage(d *document, path string, i *provisionrv1.Image) {
	if i == nil {
		return
	}
	given := imageSelectors(i)
	var names []string
	for _, s := range given {
		names = append(names, s.name)
		// A URL or a name pattern may contain characters that an identifier cannot.
		if s.name != "url" && s.name != "name" {
			checkIdentifier(d, join(path, s.name), s.value, "an image's "+s.name, "")
		}
	}
	selectedBy := ""
	if len(names) == 1 {
		selectedBy = names[0]
	}
	switch {
	case len(names) > 1:
		d.addProblem(path, "keep only one of them", "cannot combine %s", wording.List(names))
		return
	case selectedBy == "" && (i.GetOwner() != "" || i.GetSha256() != ""):
		d.addProblem(path, "set id, parameter, family, url or name", "does not select an image")
		return
	case i.GetOwner() != "" && selectedBy != "name" && selectedBy != "family":
		d.addProblem(path+".owner", "remove it", "cannot be combined with %s", selectedBy)
	case i.GetSha256() != "" && selectedBy != "url":
		d.addProblem(path+".sha256", "remove it", "requires url")
	case selectedBy == "url" && i.GetSha256() == "":
		d.addProblem(path+".sha256", "the output of `sha256sum FILE`", "is missing")
	case selectedBy == "name" && strings.Trim(i.GetName(), "*? ") == "":
		d.addProblem(path+".name", "for example debian-12-amd64-*", "%s matches every image", wording.Show(i.GetName()))
	}
	checkLine(d, path+".name", i.GetName())
	checkLine(d, path+".owner", i.GetOwner())
}
