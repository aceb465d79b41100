package spec

import (
	"fmt"
	"net/netip"
	"strings"
	"unicode"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// ValidateAll checks a set of objects, and their references to each other and to existing objects.
func ValidateAll(objects []*provisionrv1.Object, options Options) error {
	if len(objects) > maxObjects {
		return Problems{tooManyObjects("")}.err()
	}
	docs, left := make([]*document, 0, len(objects)), newAllowance(nil, options)
	for _, o := range objects {
		d := &document{object: o, left: left, failed: map[string]bool{}}
		if Message(o) == nil || !Message(o).ProtoReflect().IsValid() {
			d.object = nil
			d.complain("", "one of "+list(Kinds()), "the object has no kind")
		} else if instead, ok := generatedKind(KindOf(o)); ok {
			d.complain("kind", instead, "%s cannot be declared in a manifest", KindOf(o))
		}
		docs = append(docs, d)
	}
	return left.verdict(check(docs, options, left))
}

// check validates decoded documents and returns all their problems. The annotations of all documents come first, because they bound
// the lists that the other rules work through.
func check(docs []*document, options Options, left *allowance) Problems {
	left.templates.Operations += len(docs) * objectOperations
	for _, rules := range []func(*document){checkAnnotations, checkKindRules} {
		for _, d := range docs {
			if d.object != nil && !left.stopped() {
				rules(d)
			}
		}
	}
	if !left.stopped() {
		checkMachineCount(docs)
		checkSet(docs, options)
	}
	var all Problems
	for _, d := range docs {
		all = append(all, d.problems...)
	}
	return all
}

// checkKindRules checks the rules of the object's kind that annotations cannot express.
func checkKindRules(d *document) {
	switch o := d.object.Kind.(type) {
	case *provisionrv1.Object_Pool:
		checkPool(d, o.Pool)
	case *provisionrv1.Object_User:
		checkUser(d, o.User.GetSpec())
	case *provisionrv1.Object_Zone:
		checkZone(d, o.Zone.GetSpec())
	case *provisionrv1.Object_Network:
		checkNetwork(d, o.Network.GetSpec())
		checkMirrorsAndProxy(d, o.Network.GetSpec())
	case *provisionrv1.Object_Vpn:
		checkVpn(d, o.Vpn.GetSpec())
	case *provisionrv1.Object_VpnPeer:
		checkVpnPeer(d, o.VpnPeer.GetSpec())
	case *provisionrv1.Object_Provider:
		checkProvider(d, o.Provider)
	case *provisionrv1.Object_Workflow:
		checkWorkflow(d, o.Workflow.GetSpec())
	}
}

// unique reports duplicate keys. Empty keys are left to other rules.
func (d *document) unique(path string, n int, key func(int) (field, value string)) {
	first := map[string]int{}
	for i := range n {
		field, value := key(i)
		if value == "" {
			continue
		}
		if before, ok := first[value]; ok {
			p := at(path, i)
			if field != "" {
				p = join(p, field)
			}
			d.complain(p, "", "%s is given twice, first in %s", show(value), at(path, before))
			continue
		}
		first[value] = i
	}
}

func checkZone(d *document, z *provisionrv1.ZoneSpec) {
	domain := z.GetDomain()
	for _, label := range strings.Split(domain, ".") {
		if len(label) > 63 {
			d.complain("spec.domain", "", "has a label of %d characters, but at most 63 are allowed", len(label))
		}
	}
	if strings.HasSuffix(domain, ".arpa") {
		d.complain("spec.domain", "reverse zones are generated from the networks", "must not be a reverse zone")
	}
	if strings.HasSuffix(domain, ".local") {
		d.complain("spec.domain", "for example "+strings.TrimSuffix(domain, ".local")+".internal", "must not end in .local, which belongs to multicast DNS (RFC 6762)")
	}
	checkRecords(d, "spec.records", domain, true, z.GetRecords())
	checkTransfer(d, z)
}

func checkNetwork(d *document, n *provisionrv1.NetworkSpec) {
	switch {
	case n.GetCidr() != "":
	case n.GetManaged():
		d.complain("spec.cidr", "for example cidr: 10.88.0.0/24", "is missing: Provisionr assigns the addresses of a managed network")
	case n.GetProvider() == "":
		d.complain("spec.cidr", "for example cidr: 10.88.0.0/24, or set provider to look it up", "is missing")
	case n.GetGateway() != "":
		d.complain("spec.gateway", "remove it, or set cidr too", "requires cidr")
	}
	checkLine(d, "spec.id", n.GetId())
	d.unique("spec.subnets", len(n.GetSubnets()), func(i int) (string, string) { return "", n.Subnets[i] })
	for i, subnet := range n.GetSubnets() {
		checkLine(d, at("spec.subnets", i), subnet)
	}
	prefix, err := netip.ParsePrefix(n.GetCidr())
	if err == nil {
		checkRange(d, n, prefix)
		checkReverse(d, n, prefix)
	}
	for i, s := range n.GetNtpServers() {
		if !isHost(s) {
			d.complain(at("spec.ntpServers", i), "", "%s is not a host name or address", show(s))
		}
	}
	for i, s := range n.GetDnsServers() {
		if _, err := netip.ParseAddr(s); err != nil {
			if _, err := netip.ParseAddrPort(s); err != nil {
				d.complain(at("spec.dnsServers", i), `for example "10.88.0.1" or "10.88.0.1:53"`, "%s is not an address", show(s))
			}
		}
	}
	p := n.GetHttpProxy()
	if p != "" && !strings.HasPrefix(p, "http://") && !strings.HasPrefix(p, "https://") || strings.ContainsAny(p, " \";") || hasControl(p) {
		d.complain("spec.httpProxy", "for example http://10.88.0.1:3142", "%s is not an http or https URL", show(p))
	}
}

// hasControl reports whether s has a control character. In a one-line field, that makes an agent reject its whole desired state.
func hasControl(s string) bool { return strings.ContainsFunc(s, unicode.IsControl) }

func checkRange(d *document, n *provisionrv1.NetworkSpec, prefix netip.Prefix) {
	if masked := prefix.Masked(); masked != prefix {
		d.complain("spec.cidr", "for example "+masked.String(), "%s has host bits set", show(n.Cidr))
		return
	}
	if room := prefix.Addr().BitLen() - prefix.Bits(); room < 2 {
		d.complain("spec.cidr", "use /30 or shorter", "%s has no room for machines", show(n.Cidr))
		return
	}
	gateway := n.GetGateway()
	if gateway == "" {
		return
	}
	address, err := netip.ParseAddr(gateway)
	switch {
	case err != nil:
		d.complain("spec.gateway", "", "%s is not an address", show(gateway))
	case !prefix.Contains(address):
		d.complain("spec.gateway", "", "%s is not in %s", gateway, prefix)
	case address == prefix.Addr():
		d.complain("spec.gateway", "for example "+address.Next().String(), "%s is the address of the network itself", gateway)
	case address.Is4() && !prefix.Contains(address.Next()):
		d.complain("spec.gateway", "", "%s is the network's broadcast address", gateway)
	}
}

// isHost reports whether s is an address or a host name (RFC 1123 section 2.1).
func isHost(s string) bool {
	if a, err := netip.ParseAddr(s); err == nil {
		return a.Zone() == ""
	}
	name := strings.TrimSuffix(s, ".")
	if name == "" || len(name) > 253 {
		return false
	}
	for _, label := range strings.Split(name, ".") {
		if label == "" || len(label) > 63 || label[0] == '-' || label[len(label)-1] == '-' {
			return false
		}
		for _, r := range label {
			if (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '-' {
				return false
			}
		}
	}
	// A name whose last label is all digits is a mistyped address, such as 10.88.0.256.
	last := name[strings.LastIndexByte(name, '.')+1:]
	return strings.Trim(last, "0123456789") != ""
}

// slotName is the name of a pool's machine.
func slotName(pool string, index uint32) string { return fmt.Sprintf("%s-%d", pool, index) }
