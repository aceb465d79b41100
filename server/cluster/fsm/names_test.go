package fsm

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/network/dnszone"
)

func withRecords(o *provisionrv1.Object, records ...*provisionrv1.StaticRecord) *provisionrv1.Object {
	if o.GetZone() != nil {
		o.GetZone().Spec.Records = records
	} else {
		o.GetPool().Spec.Records = records
	}
	return o
}

func addressRecord(name string, addresses ...string) *provisionrv1.StaticRecord {
	return &provisionrv1.StaticRecord{Name: name, Addresses: addresses}
}

func cnameRecord(name, target string) *provisionrv1.StaticRecord {
	return &provisionrv1.StaticRecord{Name: name, Cname: target}
}

func serviceRecord(name string, port uint32, target string) *provisionrv1.StaticRecord {
	return &provisionrv1.StaticRecord{Name: name, Services: []*provisionrv1.ServiceRecord{{Port: port, Target: target}}}
}

func textRecord(name string, texts ...string) *provisionrv1.StaticRecord {
	return &provisionrv1.StaticRecord{Name: name, Text: texts}
}

func caaRecord(name string, caas ...string) *provisionrv1.StaticRecord {
	return &provisionrv1.StaticRecord{Name: name, Caa: caas}
}

func TestRecordsAreChecked(t *testing.T) {
	good := []*provisionrv1.StaticRecord{
		addressRecord("a", "192.0.2.1", "2001:db8::1"), cnameRecord("b", "a"), cnameRecord("c.d", "example.org."), serviceRecord("_ldap._tcp.corp", 389, "a"),
		textRecord("_dmarc", "v=DMARC1; p=none"), caaRecord("e", `0 issue "ca.example.net; account=1"`, "128 iodef mailto:x@example.org"),
		textRecord("f.g_h", strings.Repeat("x", 1024)),
	}
	apex := []*provisionrv1.StaticRecord{{Name: "@", Text: []string{"x"}, Caa: []string{`0 issue ";"`}}}
	w := newCluster(t)
	w.mustApply(put(withRecords(zone("default", "provisionr.internal"), slices.Concat(good, apex)...)))
	w.mustApply(put(withRecords(zone("default", "provisionr.internal"), good[0])))
	w.mustApply(put(withRecords(pool("b-pool", 1), good[3:4]...)))
	w.mustApply(put(withRecords(pool("p", 1), good[1:3]...)))

	long := strings.Repeat("a.", 120) + "a"
	for name, r := range map[string]*provisionrv1.StaticRecord{
		"no data":               {Name: "x"},
		"no name":               addressRecord("", "192.0.2.1"),
		"capitals":              addressRecord("X", "192.0.2.1"),
		"wildcard":              addressRecord("*", "192.0.2.1"),
		"leading dash":          addressRecord("-x", "192.0.2.1"),
		"empty label":           addressRecord("x..y", "192.0.2.1"),
		"final dot":             addressRecord("x.", "192.0.2.1"),
		"zero byte":             addressRecord("x\x00y", "192.0.2.1"),
		"long label":            addressRecord(strings.Repeat("a", 64), "192.0.2.1"),
		"long name":             addressRecord(long, "192.0.2.1"),
		"name of a role":        addressRecord("web.role", "192.0.2.1"),
		"malformed address":     addressRecord("x", "192.0.2"),
		"address with zone":     addressRecord("x", "fe80::1%eth0"),
		"too many addresses":    addressRecord("x", slices.Repeat([]string{"192.0.2.1"}, 65)...),
		"alias with other data": {Name: "x", Cname: "y", Text: []string{"z"}},
		"alias of itself":       cnameRecord("x", "x"),
		"alias of its own FQDN": cnameRecord("x", "x.provisionr.internal."),
		"alias of the root":     cnameRecord("x", "."),
		"malformed alias":       cnameRecord("x", "a b"),
		"long alias":            cnameRecord("x", long+"."+long+"."),
		"port 0":                serviceRecord("x", 0, "y"),
		"port too high":         serviceRecord("x", 65536, "y"),
		"no target":             serviceRecord("x", 1, ""),
		"malformed target":      serviceRecord("x", 1, "y..z"),
		"empty text":            textRecord("x", ""),
		"long text":             textRecord("x", strings.Repeat("x", 1025)),
		"too many texts":        textRecord("x", slices.Repeat([]string{"x"}, 33)...),
		"CAA without flags":     caaRecord("x", "issue x"),
		"CAA flags too high":    caaRecord("x", "256 issue x"),
		"malformed CAA tag":     caaRecord("x", "0 is-sue x"),
		"unclosed CAA quote":    caaRecord("x", `0 issue "x`),
		"two CAA values":        caaRecord("x", "0 issue x y"),
		"newline in CAA value":  caaRecord("x", "0 issue \"x\ny\""),
	} {
		for _, o := range []*provisionrv1.Object{zone("default", "provisionr.internal"), pool("p", 1)} {
			if r := w.apply(put(withRecords(o, r)))[0]; r.Err == nil || r.Err.Kind != errs.Invalid {
				t.Errorf("%s: %v, want Invalid", name, r.Err)
			}
		}
	}
	// The apex (@) cannot have an address or be an alias, and only a zone can set it. No owner can use a name twice. Reverse zones are
	// reserved.
	w.mustRefuse(errs.Invalid, put(withRecords(zone("default", "provisionr.internal"), addressRecord("@", "192.0.2.1"))))
	w.mustRefuse(errs.Invalid, put(withRecords(zone("default", "provisionr.internal"), cnameRecord("@", "a"))))
	w.mustRefuse(errs.Invalid, put(withRecords(zone("default", "provisionr.internal"), textRecord("a", "x"), textRecord("a", "y"))))
	w.mustRefuse(errs.Invalid, put(withRecords(pool("p", 1), textRecord("@", "x"))))
	w.mustRefuse(errs.Invalid, put(withRecords(pool("p", 1, "web"), textRecord("web", "x"))))
	w.mustRefuse(errs.Invalid, put(withRecords(pool("p", 1), textRecord("p", "x"))))
	w.mustRefuse(errs.Invalid, put(zone("reverse", "88.10.in-addr.arpa")))
}

// No other object can take the DNS names of a pool's machines, records and endpoints, even after a restore, until the pool gives them
// up.
func TestNamesOfPoolsAreRegistered(t *testing.T) {
	endpoints := func(o *provisionrv1.Object, endpoints ...*provisionrv1.PoolEndpoint) *provisionrv1.Object {
		o.GetPool().Spec.Endpoints = endpoints
		return o
	}
	w := newCluster(t)
	w.mustApply(put(endpoints(withRecords(pool("a", 2), textRecord("x", "1"), textRecord("y.z", "2")),
		&provisionrv1.PoolEndpoint{Service: "http", Port: 80})))
	for _, taken := range []*provisionrv1.Object{
		withRecords(pool("b", 1), textRecord("x", "1")), withRecords(pool("b", 1), textRecord("a-2", "1")), pool("x", 1), pool("b", 1, "x"),
		withRecords(zone("default", "provisionr.internal"), textRecord("_http._tcp.a", "1")),
		withRecords(zone("default", "provisionr.internal"), textRecord("y.z", "1")),
	} {
		w.mustRefuse(errs.Conflict, put(taken))
	}
	for _, bad := range []*provisionrv1.PoolEndpoint{
		{Service: "", Port: 1}, {Service: "http", Port: 0}, {Service: "http", Port: 65536}, {Service: "http", Protocol: "sctp", Port: 1},
		{Service: "sixteen-letters-", Port: 1}, {Service: "a_b", Port: 1},
	} {
		w.mustRefuse(errs.Invalid, put(endpoints(pool("b", 1), bad)))
	}
	w.mustRefuse(errs.Invalid, put(endpoints(pool("b", 1), &provisionrv1.PoolEndpoint{Service: "http", Port: 1},
		&provisionrv1.PoolEndpoint{Service: "http", Protocol: "tcp", Port: 2})))

	again := newFixture(t)
	if err := again.fsm.Restore(bytes.NewReader(w.snapshot())); err != nil {
		t.Fatal(err)
	}
	again.index = w.index
	again.mustRefuse(errs.Conflict, put(pool("x", 1)))

	w.mustApply(put(withRecords(pool("a", 2), textRecord("y.z", "2"))))
	w.mustApply(put(pool("x", 1)))
	w.mustApply(remove("pools", "a"))
	w.mustApply(put(withRecords(zone("default", "provisionr.internal"), textRecord("y.z", "1"), textRecord("_http._tcp.a", "1"))))
}

// The DNS serial changes exactly when a fact that DNS publishes about a machine changes, such as its kernel or SSH host keys.
func TestFactsChangeNames(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("a", 1)))
	w.addReadyMachine("m-1", "a", 1)
	w.mustApply(createReplacement("m-2", "a", 1, 1))
	const ed, rsa = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAA", "ssh-rsa AAAAB3NzaC1yc2EAAA=="
	for i, tt := range []struct {
		id, agent string
		facts     *provisionrv1.Facts
		changed   bool
	}{
		{id: "m-1", agent: "1", changed: true}, // The agent's version is published, but the hardware is not.
		{id: "m-1", agent: "1", facts: &provisionrv1.Facts{Cpus: 4, MemoryMib: 1024, RebootRequired: "why"}},
		{id: "m-1", agent: "1", facts: &provisionrv1.Facts{Kernel: "6.1"}, changed: true},
		// Malformed host keys, the order of keys and their comments are ignored.
		{id: "m-1", agent: "1", facts: &provisionrv1.Facts{Kernel: "6.1", SshHostKeys: []string{"unknown AAAA", "ssh-rsa !"}}},
		{id: "m-1", agent: "1", facts: &provisionrv1.Facts{Kernel: "6.1", SshHostKeys: []string{ed, rsa}}, changed: true},
		{id: "m-1", agent: "1", facts: &provisionrv1.Facts{Kernel: "6.1", SshHostKeys: []string{rsa + " root@a", ed}}},
		{id: "m-1", agent: "2", changed: true},
		{id: "m-1", agent: "2", facts: &provisionrv1.Facts{Kernel: "6.1", OsRelease: "Debian", SshHostKeys: []string{ed}}, changed: true},
		// A pending replacement has no DNS name yet.
		{id: "m-2", agent: "7", facts: &provisionrv1.Facts{Kernel: "9.9"}},
	} {
		before := w.store.Read()
		w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: &raftlogv1.ReportMachine{
			Id: tt.id, Agent: &provisionrv1.AgentStatus{Version: tt.agent}, Facts: tt.facts}}})
		after := w.store.Read()
		if changed := dnszone.Serial(after.Cluster()) != dnszone.Serial(before.Cluster()); changed != tt.changed {
			t.Errorf("report %d: changed %v, want %v", i, changed, tt.changed)
		}
	}
	before := dnszone.Serial(w.store.Read().Cluster())
	w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_Quarantine{Quarantine: &raftlogv1.Quarantine{Id: "m-2"}}})
	if dnszone.Serial(w.store.Read().Cluster()) != before {
		t.Error("the quarantine of a machine that is not ready changes names")
	}
	w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_Quarantine{Quarantine: &raftlogv1.Quarantine{Id: "m-1"}}})
	if dnszone.Serial(w.store.Read().Cluster()) == before {
		t.Error("the quarantine of a ready machine changes no names")
	}
}

// The reverse DNS mode is "octet" or "classless". Classless zones (RFC 2317) are only for IPv4 ranges smaller than a /24.
func TestReverseIsChecked(t *testing.T) {
	w := newCluster(t)
	applyNetwork := func(cidr, reverse string) *raftlogv1.Command {
		o := network("n", cidr)
		o.GetNetwork().Spec.Reverse = reverse
		return put(o)
	}
	w.mustRefuse(errs.Invalid, applyNetwork("10.90.0.0/25", "both"))
	w.mustRefuse(errs.Invalid, applyNetwork("10.90.0.0/24", "classless"))
	w.mustRefuse(errs.Invalid, applyNetwork("fd00::/120", "classless"))
	w.mustApply(applyNetwork("10.90.0.0/25", "octet"))
	w.mustApply(applyNetwork("10.90.0.0/25", "classless"))
}

// Classless reverse DNS is refused for a large range that the user wrote, but not if the provider filled the range in.
func TestReverseOfAProvidersRange(t *testing.T) {
	w := newCluster(t)
	o := network("n", "")
	o.GetNetwork().Spec = &provisionrv1.NetworkSpec{Provider: "local", Reverse: "classless"}
	w.mustApply(put(o))
	completed := proto.CloneOf(o)
	completed.GetNetwork().Written = proto.CloneOf(o.GetNetwork().GetSpec())
	completed.GetNetwork().Spec.Cidr = "10.90.0.0/16"
	w.mustApply(put(completed))
	w.mustApply(put(o))
	if got := w.store.Read().Network("n").GetSpec(); got.GetCidr() != "10.90.0.0/16" || got.GetReverse() != "classless" {
		t.Errorf("network = %v, want the provider's range and classless reverse DNS", got)
	}
	o.GetNetwork().Spec.Cidr = "10.90.0.0/16"
	w.mustRefuse(errs.Invalid, put(o))
}

// A DNSSEC-signed zone may be neither inside nor around another zone, whichever change would cause that.
func TestSignedZonesAreNotNested(t *testing.T) {
	applyZone := func(name, domain, dnssec string) *raftlogv1.Command {
		o := zone(name, domain)
		o.GetZone().Spec.Dnssec = dnssec
		return put(o)
	}
	w := newCluster(t)
	w.mustApply(applyZone("beside", "xprovisionr.internal", "online"))
	w.mustApply(applyZone("inner", "a.provisionr.internal", ""))
	w.mustRefuse(errs.Conflict, applyZone("inner", "a.provisionr.internal", "presigned"))
	w.mustRefuse(errs.Conflict, applyZone("default", "provisionr.internal", "online"))
	w.mustApply(applyZone("inner", "elsewhere.example", "presigned"))
	w.mustRefuse(errs.Conflict, applyZone("deep", "a.b.elsewhere.example", "off"))
	w.mustApply(applyZone("default", "provisionr.internal", "presigned"))
	w.mustRefuse(errs.Conflict, applyZone("inner", "a.provisionr.internal", ""))
}
