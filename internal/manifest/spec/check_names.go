package spec

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/firewall"
	"github.com/provisionr/provisionr/internal/manifest/spec/wording"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// apexName stands for the domain itself.
const apexName = "@"

// maxFullName bounds a whole name without final dot (RFC 1035 section 2.3.4), in bytes.
const maxFullName = 253

func checkZone(d *document, z *provisionrv1.ZoneSpec) {
	domain := z.GetDomain()
	for label := range strings.SplitSeq(domain, ".") {
		if len(label) > 63 {
			d.addProblem("spec.domain", "", "has a label of %d characters, but at most 63 are allowed", len(label))
		}
	}
	if strings.HasSuffix(domain, ".arpa") {
		d.addProblem("spec.domain", "reverse zones are generated from the networks", "must not be a reverse zone")
	}
	if stem, ok := strings.CutSuffix(domain, ".local"); ok {
		d.addProblem("spec.domain", "for example "+stem+".internal",
			"must not end in .local, which belongs to multicast DNS (RFC 6762)")
	}
	checkRecords(d, "spec.records", domain, true, z.GetRecords())
	checkTransfer(d, z)
}

// checkRecords checks the static records of one zone or pool. The domain may be unknown (empty). Only zones may use the apex.
func checkRecords(d *document, path, domain string, apex bool, records []*provisionrv1.StaticRecord) {
	d.checkUnique(path, len(records), func(i int) (string, string) { return "name", records[i].Name })
	for i, r := range records {
		p := indexPath(path, i)
		checkRecordName(d, p, domain, apex, r)
		checkRecordData(d, p, domain, r)
	}
	checkLoops(d, path, domain, records)
}

func checkRecordName(d *document, path, domain string, apex bool, r *provisionrv1.StaticRecord) {
	switch {
	// The other cases apply only to the apex.
	case r.GetName() != apexName:
	case !apex:
		d.addProblem(path+".name", "move the record to the Zone", "a pool cannot define records at the zone apex")
		return
	case len(r.GetAddresses()) > 0:
		d.addProblem(path+".addresses", "", "the zone apex cannot have addresses")
	case r.GetCname() != "":
		d.addProblem(path+".cname", "", "the zone apex cannot have a cname")
	}
	name := r.GetName()
	switch {
	case strings.HasSuffix(name, ".role"):
		d.addProblem(path+".name", "names ending in .role are generated from spec.roles", "%s is reserved", wording.Show(name))
	case len(name)+1+len(domain) > maxFullName && domain != "":
		d.addProblem(path+".name", "",
			"is too long: with the domain it has %d characters, but at most %d are allowed", len(name)+1+len(domain), maxFullName)
	}
}

func checkRecordData(d *document, path, domain string, r *provisionrv1.StaticRecord) {
	others := len(r.GetAddresses()) + len(r.GetText()) + len(r.GetServices()) + len(r.GetCaa())
	switch {
	case r.GetCname() == "" && others == 0:
		d.addProblem(path, "set addresses, cname, text, services or caa", "has no record data")
	case r.GetCname() != "" && others > 0:
		d.addProblem(path+".cname", "remove either the cname or the other data; see RFC 1034 section 3.6.2", "cannot be combined with other record types")
	case r.GetCname() != "":
		checkTarget(d, path+".cname", r.GetCname(), domain)
	}
	d.checkUnique(path+".addresses", len(r.GetAddresses()), func(i int) (string, string) { return "", r.Addresses[i] })
	for i, a := range r.GetAddresses() {
		if addr, err := netip.ParseAddr(a); err == nil && (addr.Zone() != "" || addr.Is4In6()) {
			d.addProblem(indexPath(path+".addresses", i), "", "%s cannot be used in an A or AAAA record", wording.Show(a))
		}
	}
	d.checkUnique(path+".text", len(r.GetText()), func(i int) (string, string) { return "", r.Text[i] })
	for i, s := range r.GetServices() {
		checkTarget(d, indexPath(path+".services", i)+".target", s.GetTarget(), domain)
	}
	for i, c := range r.GetCaa() {
		if !isCAA(c) {
			d.addProblem(indexPath(path+".caa", i), `for example 0 issue "ca.example.net"`, "%s is not a CAA record (RFC 8659)", wording.Show(c))
		}
	}
}

// checkTarget checks the name that a record refers to.
func checkTarget(d *document, path, target, domain string) {
	if target == "" {
		return // protovalidate reports this.
	}
	full := qualifyName(target, domain)
	if domain != "" && strings.HasSuffix(target, "."+domain) {
		d.addProblem(path, "for example "+strings.TrimSuffix(target, "."+domain)+", or "+target+".",
			"%s is relative to the domain, so it would expand to %s", wording.Show(target), full)
		return
	}
	for label := range strings.SplitSeq(full, ".") {
		if label == "" || len(label) > 63 || label[0] == '-' || label[len(label)-1] == '-' {
			d.addProblem(path, "use a relative name such as db, or an absolute name with a trailing dot such as db.example.org.",
				"%s is not a DNS name", wording.Show(target))
			return
		}
	}
	if len(full) > maxFullName {
		d.addProblem(path, "", "is too long: the whole name has %d characters, but at most %d are allowed", len(full), maxFullName)
	}
}

// qualifyName returns the fully qualified name without a trailing dot. A name that does not end in a dot is relative to domain.
func qualifyName(name, domain string) string {
	if full, ok := strings.CutSuffix(name, "."); ok || domain == "" {
		return full
	}
	return name + "." + domain
}

// checkLoops reports CNAME cycles.
func checkLoops(d *document, path, domain string, records []*provisionrv1.StaticRecord) {
	targets := map[string]string{}
	for _, r := range records {
		if r.GetCname() != "" {
			targets[qualifyName(r.GetName(), domain)] = qualifyName(r.GetCname(), domain)
		}
	}
	// Each name is visited once, and marked with the number of the walk that reached it. A walk that reaches its own mark has found a
	// cycle.
	walk, looping := map[string]int{}, map[string]bool{}
	for i, r := range records {
		start := qualifyName(r.GetName(), domain)
		name := start
		for ; name != "" && walk[name] == 0; name = targets[name] {
			walk[name] = i + 1
		}
		for ; walk[name] == i+1 && !looping[name]; name = targets[name] {
			looping[name] = true
		}
		if looping[start] {
			d.addProblem(indexPath(path, i)+".cname", "a cname chain must end at a name with other records",
				"%s is an alias of itself", wording.Show(r.GetName()))
		}
	}
}

// isCAA reports whether a text is the data of a CAA record (RFC 8659 section 4.1.1), with a value without escapes.
func isCAA(text string) bool {
	flags, rest, _ := strings.Cut(strings.TrimSpace(text), " ")
	tag, value, found := strings.Cut(strings.TrimSpace(rest), " ")
	value = strings.TrimSpace(value)
	if _, err := strconv.ParseUint(flags, 10, 8); err != nil || !found || len(tag) == 0 || len(tag) > 15 {
		return false
	}
	if inner, quoted := strings.CutPrefix(value, `"`); quoted {
		if value, found = strings.CutSuffix(inner, `"`); !found {
			return false
		}
	} else if strings.ContainsAny(value, " \t") {
		return false
	}
	invalidInValue := func(r rune) bool { return r < ' ' || r > '~' || r == '"' || r == '\\' }
	invalidInTag := func(r rune) bool { return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') }
	return !strings.ContainsFunc(value, invalidInValue) && !strings.ContainsFunc(tag, invalidInTag)
}

func checkTransfer(d *document, z *provisionrv1.ZoneSpec) {
	t := z.GetTransfer()
	if t == nil {
		return
	}
	if z.GetDnssec() == "online" {
		d.addProblem("spec.transfer", "set dnssec to presigned, or remove transfer",
			"a zone that is signed online cannot be transferred, because secondaries cannot sign its answers")
		return
	}
	d.checkUnique("spec.transfer.keys", len(t.Keys), func(i int) (string, string) { return "name", t.Keys[i].Name })
	names := make([]string, 0, len(t.Keys))
	for i, k := range t.Keys {
		p := indexPath("spec.transfer.keys", i)
		names = append(names, k.Name)
		for label := range strings.SplitSeq(k.Name, ".") {
			if k.Name != "" && (label == "" || len(label) > 63) {
				d.addProblem(p+".name", "for example ns2.example.org", "%s is not the name of a key", wording.Show(k.Name))
				break
			}
		}
		if k.Secret != "" {
			checkLabel(d, p+".secret", k.Secret, "secret")
		}
	}
	d.checkUnique("spec.transfer.secondaries", len(t.Secondaries), func(i int) (string, string) { return "address", t.Secondaries[i].Address })
	for i, s := range t.Secondaries {
		p := indexPath("spec.transfer.secondaries", i)
		if s.Address != "" && !isSecondary(s.Address) {
			d.addProblem(p+".address", `for example "192.0.2.53" or "192.0.2.53:5353"`, "%s is not the address of a server", wording.Show(s.Address))
		}
		if s.Key != "" && !slices.Contains(names, s.Key) {
			hint := cmp.Or(wording.DidYouMean(s.Key, names), wording.OneOf(names))
			d.addProblem(p+".key", hint, "there is no key %s in spec.transfer.keys", wording.Show(s.Key))
		}
	}
}

// isSecondary reports whether a text is IP or IP:PORT of another server.
func isSecondary(text string) bool {
	address, err := netip.ParseAddr(text)
	if err != nil {
		both, err := netip.ParseAddrPort(text)
		if err != nil || both.Port() == 0 {
			return false
		}
		address = both.Addr()
	}
	return address.Zone() == "" && !address.IsUnspecified() && !address.IsMulticast() && !address.Is4In6()
}

func checkEndpoints(d *document, endpoints []*provisionrv1.PoolEndpoint) {
	d.checkUnique("spec.endpoints", len(endpoints), func(i int) (string, string) {
		if endpoints[i].Service == "" {
			return "", ""
		}
		return "service", endpoints[i].Service + "/" + cmp.Or(endpoints[i].Protocol, "tcp")
	})
}

// claimRecordNames registers the DNS names of static records and endpoints, to detect conflicts. A conflict with a machine's generated
// name is reported at the record.
func (s *objectSet) claimRecordNames(docs []*document) {
	for _, d := range docs {
		// Skip a document that could not be decoded, or that duplicates another object's name.
		if d.object == nil || s.objects[KindOf(d.object)+"/"+Name(d.object)] != d {
			continue
		}
		var zone, owner string
		var records []*provisionrv1.StaticRecord
		switch o := d.object.GetKind().(type) {
		case *provisionrv1.Object_Zone:
			zone = o.Zone.GetMetadata().GetName()
			owner, records = "zone "+zone, o.Zone.GetSpec().GetRecords()
		case *provisionrv1.Object_Pool:
			zone, owner, records = zoneOf(o.Pool), "pool "+Name(d.object), o.Pool.GetSpec().GetRecords()
			for i, e := range o.Pool.GetSpec().GetEndpoints() {
				s.claim(d, zone, owner, indexPath("spec.endpoints", i), "_"+e.GetService()+"._"+cmp.Or(e.GetProtocol(), "tcp")+"."+Name(d.object))
			}
		}
		for i, r := range records {
			path := indexPath("spec.records", i) + ".name"
			if pool, index := firewall.SplitSlot(r.GetName()); index > 0 {
				other := s.objects["Pool/"+pool].poolSpec()
				inSameZone := other != nil && cmp.Or(other.GetZone(), defaultName) == zone
				if inSameZone && index <= uint64(other.GetSize()) {
					d.addProblem(path, "use another name", "%s is the name of a machine of pool %s", wording.Show(r.GetName()), pool)
					continue
				}
			}
			s.claim(d, zone, owner, path, r.GetName())
			s.checkRecordLength(d, path, zone, r.GetName())
		}
	}
}

// checkRecordLength checks the length of a pool's record if its zone is in the set.
func (s *objectSet) checkRecordLength(d *document, path, zone, name string) {
	if other := s.objects["Zone/"+zone]; other != nil && other != d {
		if n := len(name) + 1 + len(other.object.GetZone().GetSpec().GetDomain()); n > maxFullName {
			d.addProblem(path, "", "is too long: with the domain it has %d characters, but at most %d are allowed", n, maxFullName)
		}
	}
}

// poolSpec returns nil unless d is a pool.
func (d *document) poolSpec() *provisionrv1.PoolSpec {
	if d == nil {
		return nil
	}
	return d.object.GetPool().GetSpec()
}
