package fsm

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/dnszone"
	"github.com/provisionr/provisionr/server/state"
)

// Limits of static records. A record within them fits in one DNS response.
const (
	maxRecords     = 10000
	maxPoolRecords = 1000
	maxEndpoints   = 32
	maxAddresses   = 64
	maxTexts       = 32
	maxText        = 1024
	maxServices    = 32
	maxCAA         = 16
	// maxFullName bounds a whole name without final dot (RFC 1035 section 2.3.4).
	maxFullName = 253
)

// validRecordName reports whether s is a DNS name. Labels may contain underscores (RFC 8552).
func validRecordName(s string) bool {
	if len(s) > maxFullName {
		return false
	}
	for label := range strings.SplitSeq(s, ".") {
		if len(label) == 0 || len(label) > maxName || label[0] == '-' || label[len(label)-1] == '-' || !validName(strings.ReplaceAll(label, "_", "x")) {
			return false
		}
	}
	return true
}

// recordOwner is a zone or a pool with static records.
type recordOwner struct {
	// text names the owner in messages. domain is the domain of its zone.
	text, domain string
	// apex allows a record of the domain itself.
	apex bool
	most int
}

func zoneOwner(z *provisionrv1.Zone) recordOwner {
	return recordOwner{"zone " + z.GetMetadata().GetName(), z.GetSpec().GetDomain(), true, maxRecords}
}

func (a *applier) poolOwner(p *provisionrv1.Pool) recordOwner {
	return recordOwner{"pool " + p.GetMetadata().GetName(), a.Zone(a.ZoneName(p)).GetSpec().GetDomain(), false, maxPoolRecords}
}

// checkZoneNames validates a zone's records and DNSSEC mode. It refuses reverse domains, because those zones are derived from networks.
func (a *applier) checkZoneNames(present, zone *provisionrv1.Zone) *errs.Error {
	name, spec := zone.GetMetadata().GetName(), zone.GetSpec()
	domain := spec.GetDomain()
	switch reverse := domain == "arpa" || strings.HasSuffix(domain, ".arpa"); {
	case reverse && (present == nil || present.GetSpec().GetDomain() != domain):
		return errs.New(errs.Invalid, "zone %s: the domain %s is reserved for reverse DNS", name, domain).
			WithHint("the reverse zones of all networks are created automatically")
	case !slices.Contains([]string{"", "off", "presigned", "online"}, spec.GetDnssec()):
		return errs.New(errs.Invalid, "zone %s: dnssec is off, presigned or online, not %q", name, clip(spec.GetDnssec(), maxName))
	case spec.GetDnssec() == "online" && spec.GetTransfer() != nil:
		return errs.New(errs.Invalid, "zone %s is signed online: it cannot be transferred", name).WithHint("set dnssec to presigned, or remove transfer")
	}
	if err := a.judge(func() *errs.Error { return a.checkNesting(present, zone) }); err != nil {
		return err
	}
	return zoneOwner(zone).checkRecords(spec.GetRecords())
}

// checkNesting refuses nested zones if either is signed: without delegations, a signed zone denies that the inner one exists. Existing
// nesting is tolerated.
func (a *applier) checkNesting(present, zone *provisionrv1.Zone) *errs.Error {
	domain, signed := zone.GetSpec().GetDomain(), isSigned(zone)
	was := present != nil && present.GetSpec().GetDomain() == domain
	for other := range a.Zones() {
		theirs := other.GetSpec().GetDomain()
		if other.GetMetadata().GetName() == zone.GetMetadata().GetName() || !signed && !isSigned(other) ||
			!strings.HasSuffix(domain, "."+theirs) && !strings.HasSuffix(theirs, "."+domain) ||
			was && (isSigned(present) || isSigned(other)) {
			continue
		}
		where := "around"
		if len(domain) > len(theirs) {
			where = "within"
		}
		return errs.New(errs.Conflict, "zone %s: its domain %s is %s %s of zone %s, and a signed zone denies all names of others within it",
			zone.GetMetadata().GetName(), domain, where, theirs, other.GetMetadata().GetName()).
			WithHint("choose domains that are not nested, or set dnssec of both zones to off")
	}
	return nil
}

func isSigned(z *provisionrv1.Zone) bool {
	return z.GetSpec().GetDnssec() == "presigned" || z.GetSpec().GetDnssec() == "online"
}

// checkRecords checks the static records of one owner. The name registry detects conflicts with other owners.
func (o recordOwner) checkRecords(records []*provisionrv1.StaticRecord) *errs.Error {
	if len(records) > o.most {
		return errs.New(errs.Invalid, "%s has %d records: the limit is %d", o.text, len(records), o.most)
	}
	seen := make(map[string]bool, len(records))
	for _, r := range records {
		if seen[r.GetName()] {
			return errs.New(errs.Invalid, "%s has two records %s", o.text, clip(r.GetName(), maxName)).WithHint("give one record with all its data")
		}
		seen[r.GetName()] = true
		if err := o.checkRecord(r); err != nil {
			return err
		}
	}
	return nil
}

func (o recordOwner) checkRecord(r *provisionrv1.StaticRecord) *errs.Error {
	name, apex := r.GetName(), r.GetName() == "@"
	refuse := func(format string, args ...any) *errs.Error {
		return errs.New(errs.Invalid, "record %s of %s: %s", clip(name, maxName), o.text, fmt.Sprintf(format, args...))
	}
	switch {
	case apex && !o.apex:
		return refuse("set records for the domain itself in its zone")
	case !apex && (!validRecordName(name) || len(name)+1+len(o.domain) > maxFullName):
		return refuse("this is not a name").WithHint("a name is labels of a-z, 0-9, dashes and underscores, separated by dots")
	case strings.HasSuffix(name, ".role"):
		return refuse("names below role are reserved for roles")
	case apex && len(r.GetAddresses()) > 0, apex && r.GetCname() != "":
		return refuse("the domain itself cannot have addresses or be an alias")
	}
	others := len(r.GetAddresses()) + len(r.GetText()) + len(r.GetServices()) + len(r.GetCaa())
	switch cname := r.GetCname(); {
	case cname == "" && others == 0:
		return refuse("it says nothing").WithHint("give addresses, cname, text, services or caa")
	case cname != "" && others > 0:
		return refuse("an alias excludes everything else (RFC 1034 section 3.6.2)")
	case cname != "" && (!o.target(cname) || dnszone.Target(cname, o.domain) == name+"."+o.domain):
		return refuse("%q is not another name", clip(cname, maxName))
	}
	return o.checkData(r, refuse)
}

func (o recordOwner) checkData(r *provisionrv1.StaticRecord, refuse func(string, ...any) *errs.Error) *errs.Error {
	if len(r.GetAddresses()) > maxAddresses || len(r.GetText()) > maxTexts || len(r.GetServices()) > maxServices || len(r.GetCaa()) > maxCAA {
		return refuse("a name has at most %d addresses, %d texts, %d services and %d caa", maxAddresses, maxTexts, maxServices, maxCAA)
	}
	for _, address := range r.GetAddresses() {
		if addr, err := netip.ParseAddr(address); err != nil || addr.Zone() != "" {
			return refuse("%q is not an address", clip(address, maxName))
		}
	}
	for _, text := range r.GetText() {
		if len(text) == 0 || len(text) > maxText {
			return refuse("a text has 1 to %d bytes, not %d", maxText, len(text))
		}
	}
	for _, s := range r.GetServices() {
		if port := s.GetPort(); port == 0 || max(port, s.GetPriority(), s.GetWeight()) > 65535 || !o.target(s.GetTarget()) {
			return refuse("%d %d %d %q is not a service", s.GetPriority(), s.GetWeight(), port, clip(s.GetTarget(), maxName)).
				WithHint("give a port of at least 1, and a DNS name as the target")
		}
	}
	for _, caa := range r.GetCaa() {
		if _, _, _, ok := dnszone.ParseCAA(caa); !ok || len(caa) > maxFact {
			return refuse("%q is not a caa", clip(caa, maxName)).WithHint(`write it as 0 issue "ca.example.net"`)
		}
	}
	return nil
}

func (o recordOwner) target(name string) bool {
	return name != "" && validRecordName(dnszone.Target(name, o.domain))
}

// checkPoolNames validates a pool's DNS names other than aliases.
func (a *applier) checkPoolNames(p *provisionrv1.Pool) *errs.Error {
	owner := a.poolOwner(p)
	if err := owner.checkRecords(p.GetSpec().GetRecords()); err != nil {
		return err
	}
	if n := len(p.GetSpec().GetEndpoints()); n > maxEndpoints {
		return errs.New(errs.Invalid, "%s has %d endpoints: the limit is %d", owner.text, n, maxEndpoints)
	}
	for _, e := range p.GetSpec().GetEndpoints() {
		name := state.EndpointName(p.GetMetadata().GetName(), e)
		switch protocol := e.GetProtocol(); {
		case !validName(e.GetService()) || len(e.GetService()) > 15 || protocol != "" && protocol != "tcp" && protocol != "udp" ||
			e.GetPort() == 0 || e.GetPort() > 65535:
			return errs.New(errs.Invalid, "endpoint %s of %s is not valid", clip(e.GetService(), maxName), owner.text).
				WithHint("an endpoint is a service name of at most 15 characters (RFC 6335), tcp or udp, and a port")
		case len(name)+1+len(owner.domain) > maxFullName:
			return errs.New(errs.Invalid, "endpoint %s of %s: its name would be too long", e.GetService(), owner.text)
		}
	}
	seen := map[string]bool{}
	for i, n := range slices.Collect(a.PoolNames(p)) {
		// Its own name and aliases come first; these may repeat each other.
		if seen[n.Name] && i > len(p.GetSpec().GetAliases()) {
			return errs.New(errs.Invalid, "%s has the name %s twice", owner.text, n.Name)
		}
		seen[n.Name] = true
	}
	return nil
}
