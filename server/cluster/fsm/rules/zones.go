package rules

import (
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replay"
)

// Zone validates a zone's DNSSEC mode. It refuses reverse domains, because those zones are derived from networks.
func Zone(present, zone *provisionrv1.Zone) *errs.Error {
	name, spec := zone.GetMetadata().GetName(), zone.GetSpec()
	domain := spec.GetDomain()
	switch reverse := domain == "arpa" || strings.HasSuffix(domain, ".arpa"); {
	// An existing zone may keep its reverse domain.
	case reverse && (present == nil || present.GetSpec().GetDomain() != domain):
		return errs.New(errs.Invalid, "zone %s: the domain %s is reserved for reverse DNS", name, domain).
			WithHint("the reverse zones of all networks are created automatically")
	case !slices.Contains([]string{"", "off", "presigned", "online"}, spec.GetDnssec()):
		return errs.New(errs.Invalid, "zone %s: dnssec is off, presigned or online, not %q", name, text.Head(spec.GetDnssec(), MaxName))
	case spec.GetDnssec() == "online" && spec.GetTransfer() != nil:
		return errs.New(errs.Invalid, "zone %s is signed online: it cannot be transferred", name).WithHint("set dnssec to presigned, or remove transfer")
	}
	return nil
}

// maxDomain leaves room for one label within the limit of 253 characters (RFC 1035 section 2.3.4). A longer name would fail the build of
// all zones.
const maxDomain = 253 - 1 - MaxName

// Domain validates a zone's domain.
func Domain(domain string) *errs.Error {
	labels := strings.Split(domain, ".")
	if len(domain) > maxDomain || len(labels) < 2 || slices.ContainsFunc(labels, func(label string) bool { return !ValidName(label) }) {
		return errs.New(errs.Invalid, "%q is not a domain", text.Head(domain, 256)).
			WithHint("a domain is a list of labels separated by dots, such as provisionr.internal")
	}
	return nil
}

// DomainIsFree refuses a domain that another zone has.
func DomainIsFree(s *state.Snapshot, name, domain string) *errs.Error {
	for z := range s.Zones() {
		switch other := z.GetMetadata().GetName(); {
		case z.GetSpec().GetDomain() != domain || other == name:
		case s.Replays(replay.ObjectsCheckedOneByOne):
			return errs.New(errs.Conflict, "zone %s has the domain %s already", other, domain)
		default:
			return errs.New(errs.Conflict, "zone %s cannot have the domain %s: it is that of zone %s", name, domain, other)
		}
	}
	return nil
}

// Nesting refuses nested zones if either is signed: without delegations, a signed zone denies that the inner one exists. Existing
// nesting is tolerated.
func Nesting(s *state.Snapshot, present, zone *provisionrv1.Zone) *errs.Error {
	domain, signed := zone.GetSpec().GetDomain(), state.Signed(zone)
	domainUnchanged := present != nil && present.GetSpec().GetDomain() == domain
	for other := range s.Zones() {
		theirs := other.GetSpec().GetDomain()
		itself := other.GetMetadata().GetName() == zone.GetMetadata().GetName()
		nested := strings.HasSuffix(domain, "."+theirs) || strings.HasSuffix(theirs, "."+domain)
		eitherSigned := signed || state.Signed(other)
		tolerated := domainUnchanged && (state.Signed(present) || state.Signed(other))
		if itself || !nested || !eitherSigned || tolerated {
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
