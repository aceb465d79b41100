package spec

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/firewall"
	"github.com/provisionr/provisionr/internal/manifest/spec/wording"
	"github.com/provisionr/provisionr/internal/manifest/tmpl"
	"github.com/provisionr/provisionr/internal/manifest/tmpl/sites"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// objectSet indexes the documents that are validated together.
type objectSet struct {
	options Options
	// objects is keyed by KIND/NAME. names maps ZONE/NAME to its owner, such as "pool web".
	objects map[string]*document
	names   map[string]string
}

// checkSet checks rules across documents.
func checkSet(docs []*document, options Options) {
	s := &objectSet{options: options, objects: map[string]*document{}, names: map[string]string{}}
	for _, d := range docs {
		name := Name(d.object)
		if d.object == nil || name == "" {
			continue
		}
		id := KindOf(d.object) + "/" + name
		if first, ok := s.objects[id]; ok {
			where := ""
			if p := first.find("metadata.name"); p.line > 0 {
				where = fmt.Sprintf(", first at %s:%d", p.file, p.line)
			}
			d.addProblem("metadata.name", "names are unique within a kind", "%s %s is given twice%s", KindOf(d.object), name, where)
			continue
		}
		s.objects[id] = d
	}
	for _, d := range docs {
		if d.object != nil {
			s.checkReferences(d)
		}
		if p := d.object.GetPool().GetSpec(); p != nil {
			s.checkPoolSupport(d, p)
		}
		if n := d.object.GetNetwork().GetSpec(); n != nil {
			s.checkNetworkSupport(d, n)
		}
	}
	s.checkVpnConflicts(docs)
	for _, d := range docs {
		if p := d.object.GetPool(); p != nil {
			s.claimNames(d, p)
		}
	}
	s.claimRecordNames(docs)
	for _, d := range docs {
		if p := d.object.GetPool(); p != nil {
			s.checkSlotNames(d, p)
		}
	}
}

// checkReferences checks that the objects that d names exist, if Options.Known is set.
func (s *objectSet) checkReferences(d *document) {
	refer := func(kind, name, path string) {
		// The reference is accepted if it is unset, cannot be checked without a cluster, or names an object in this set or in the
		// cluster.
		if name == "" || s.options.Known == nil || s.objects[kind+"/"+name] != nil || s.options.Known(kind, name) {
			return
		}
		hint := "apply it first, or in the same manifest"
		if kind == "Provider" {
			if guess := wording.DidYouMean(name, s.providerNames()); guess != "" {
				hint = guess + " If not, " + hint
			}
		}
		d.addProblem(path, hint, "there is no %s %s", kind, wording.Show(name))
	}
	switch o := d.object.Kind.(type) {
	case *provisionrv1.Object_Pool:
		spec := o.Pool.GetSpec()
		referToPlaces(spec, refer)
		s.checkSettingsKeys(d, spec)
		refer("Zone", spec.GetZone(), "spec.zone")
		refer("Vpn", spec.GetVpn().GetName(), "spec.vpn.name")
		for i, service := range spec.GetServices() {
			for j, w := range service.WaitFor {
				refer("Pool", w.Pool, indexPath(indexPath("spec.services", i)+".waitFor", j)+".pool")
			}
		}
		for _, site := range sites.Templates(spec) {
			for _, name := range tmpl.Pools(site.Text) {
				refer("Pool", name, site.Path)
			}
		}
		refer("Pool", spec.GetScaling().GetDemand().GetPool(), "spec.scaling.demand.pool")
		forEachFirewallPeer(spec.GetFirewall(), func(end, path string) {
			kind, name, _ := strings.Cut(end, ":")
			switch kind {
			case "pool":
				refer("Pool", name, path)
			case "machine":
				pool, _ := firewall.SplitSlot(name)
				refer("Pool", pool, path)
			}
		})
	case *provisionrv1.Object_VpnPeer:
		refer("Vpn", o.VpnPeer.GetSpec().GetVpn(), "spec.vpn")
	case *provisionrv1.Object_Network:
		refer("Provider", o.Network.GetSpec().GetProvider(), "spec.provider")
	}
}

// forEachFirewallPeer calls f with every source and destination of a firewall's rules.
func forEachFirewallPeer(firewall *provisionrv1.Firewall, f func(end, path string)) {
	for i, r := range firewall.GetRules() {
		for j, from := range r.From {
			f(from, indexPath(indexPath("spec.firewall.rules", i)+".from", j))
		}
	}
	for i, from := range firewall.GetSshFrom() {
		f(from, indexPath("spec.firewall.sshFrom", i))
	}
	for i, r := range firewall.GetEgress() {
		for j, to := range r.To {
			f(to, indexPath(indexPath("spec.firewall.egress", i)+".to", j))
		}
	}
}

func zoneOf(p *provisionrv1.Pool) string { return cmp.Or(p.GetSpec().GetZone(), defaultName) }

// claimNames registers the DNS names of a pool: its own name and its aliases.
func (s *objectSet) claimNames(d *document, p *provisionrv1.Pool) {
	name := p.GetMetadata().GetName()
	// Skip a second pool with the same name, which has already been reported.
	if name != "" && s.objects["Pool/"+name] == d {
		s.claim(d, zoneOf(p), "pool "+name, "metadata.name", name)
		for i, a := range p.GetSpec().GetAliases() {
			s.claim(d, zoneOf(p), "pool "+name, indexPath("spec.aliases", i), a)
		}
	}
}

// claim registers a name in a zone, or reports that it is taken.
func (s *objectSet) claim(d *document, zone, owner, path, name string) {
	if name == "" {
		return
	}
	key := zone + "/" + name
	if first, ok := s.names[key]; ok {
		d.addProblem(path, "names are unique within a zone", "%s is taken by %s", wording.Show(name), first)
		return
	}
	s.names[key] = owner
}

// checkSlotNames checks that no pool is named like a machine of another pool of its zone.
func (s *objectSet) checkSlotNames(d *document, p *provisionrv1.Pool) {
	name := p.GetMetadata().GetName()
	i := strings.LastIndexByte(name, '-')
	if i < 0 {
		return
	}
	index, err := strconv.ParseUint(name[i+1:], 10, 32)
	other := s.objects["Pool/"+name[:i]]
	if err != nil || other == nil || zoneOf(other.object.GetPool()) != zoneOf(p) {
		return
	}
	if index >= 1 && uint32(index) <= other.object.GetPool().GetSpec().GetSize() {
		d.addProblem("metadata.name", "use another name", "%s is the name of a machine of pool %s", wording.Show(name), name[:i])
	}
}
