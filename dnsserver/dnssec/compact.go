package dnssec

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/internal/wire"
	"github.com/provisionr/provisionr/dnsserver/zone"
)

// maxChain limits the number of CNAME records that one answer follows.
const maxChain = 8

// typeNXNAME marks a name that does not exist (RFC 9824 section 9), and errorInvalidType rejects a query for it (RFC 8914).
const (
	typeNXNAME       = zone.Type(dns.TypeNXNAME)
	errorInvalidType = dns.ExtendedErrorCodeInvalidQueryType
)

// reply builds the response to one query for a zone that is signed online, at query time. Negative answers use compact denial of
// existence (RFC 9824).
type reply struct {
	*Online
	q     *zone.Query
	m     dns.Msg
	valid validity
}

// pack returns the response in wire format. If it exceeds the client's size limit, it is sent without records and with the TC flag.
func (r *reply) pack(ctx context.Context, set *zone.Set, tcp bool) ([]byte, error) {
	m := &r.m
	// Start from an empty NOERROR response that repeats the question.
	if err := m.Unpack(r.q.Refuse(nil, zone.Success, &zone.Reply{Max: zone.MaxMessage})); err != nil {
		return nil, err
	}
	m.Extra = nil
	opt := m.SetEdns0(zone.MaxUDP, true).IsEdns0()
	opt.SetCo(r.q.Compact())
	if r.q.Type() == typeNXNAME { // RFC 9824 section 3.4
		m.Rcode, opt.Option = dns.RcodeFormatError, []dns.EDNS0{&dns.EDNS0_EDE{InfoCode: errorInvalidType}}
		return m.Pack()
	}
	m.Authoritative, m.Compress = true, true
	if err := r.answer(ctx, set); err != nil {
		return nil, err
	}
	msg, err := m.Pack()
	tooLargeForUDP := !tcp && len(msg) > min(r.q.Size(), zone.MaxUDP)
	if tooLargeForUDP || len(msg) > zone.MaxMessage {
		m.Truncated, m.Answer, m.Ns = true, nil, nil
		return m.Pack()
	}
	return msg, err
}

// lookup is the result of looking up one name.
type lookup struct {
	zone *zone.Zone
	keys onlineKeys
	// name is in wire format and lower case. owner is the same name as text, with the letter case of the query.
	name  []byte
	owner string
	// Only a presigned zone has signatures.
	signedRecords
	exists bool
}

// answer fills in the records and the response code, following CNAME records within the zone.
func (r *reply) answer(ctx context.Context, set *zone.Set) error {
	typ, name, owner := r.q.Type(), r.q.Name(), r.m.Question[0].Name
	var first *zone.Zone
	for range maxChain + 1 {
		l, err := r.lookup(set, name, owner)
		if err != nil {
			return err
		}
		switch first = cmp.Or(first, l.zone); {
		case first == nil:
			return errors.New("no zone has the name")
		case l.zone != first:
			return nil // The CNAME leaves the zone, so the resolver follows it.
		}
		found, alias := l.find(typ), l.find(zone.TypeCNAME)
		switch online := l.zone.Mode() == zone.Online; {
		case found != nil:
			return r.appendSigned(ctx, &r.m.Answer, l, owner, *found)
		case online && len(l.sets) > 0 && typ == zone.TypeANY: // RFC 8482 section 4.2
			return r.appendSigned(ctx, &r.m.Answer, l, owner, rrset{zone.TypeHINFO, l.zone.SOA().TTL, [][]byte{wire.Data(&dns.HINFO{Cpu: "RFC8482"})}})
		// Follow the CNAME, except for NSEC and RRSIG queries, because those types exist beside a CNAME.
		case alias != nil && typ != zone.TypeNSEC && typ != zone.TypeRRSIG:
			if err := r.appendSigned(ctx, &r.m.Answer, l, owner, *alias); err != nil {
				return err
			}
			name, owner = alias.data[0], nameText(alias.data[0])
		case online:
			return r.addDenial(ctx, l)
		default:
			return fmt.Errorf("zone %s is not signed online", l.zone.Origin())
		}
	}
	return nil
}

// nameText returns the presentation form, with escapes, of a valid wire name.
func nameText(name []byte) string {
	text, _, _ := dns.UnpackDomainName(name, 0)
	return text
}

// lookup finds the zone, records and signing keys of a name. The result's zone is nil if no zone contains the name.
func (r *reply) lookup(set *zone.Set, name []byte, owner string) (*lookup, error) {
	// Build a query for a type that no name has. Its outcome, NODATA or NXDOMAIN, shows whether the name exists.
	probe, err := (&dns.Msg{Question: []dns.Question{{Name: owner, Qtype: dns.TypeNXNAME, Qclass: dns.ClassINET}}}).Pack()
	var q zone.Query
	if err != nil || zone.Parse(probe, &q) != zone.Ask {
		return nil, errors.New("malformed name")
	}
	l := &lookup{zone: set.Zone(&q), name: name, owner: owner}
	if l.zone == nil {
		return l, nil
	}
	// Zones contain no names that need escapes. Skip such a name, because its unescaped text could match a different name: the single
	// label "a.b" would read as two labels.
	text := zone.TextName(name)
	if again, _ := zone.AppendName(nil, text); bytes.Equal(again, name) {
		l.signedRecords = signedRecordsOf(l.zone, text)
	}
	if origin := l.zone.Origin(); l.zone.Mode() == zone.Online {
		if l.keys = (*r.keys.Load())[origin]; l.keys.active == nil {
			return nil, fmt.Errorf("zone %s has no keys", origin)
		}
		// The key records at the origin come from the signer's current keys, not from the stored zone.
		l.sets = slices.DeleteFunc(l.sets, func(s rrset) bool { return isKeyType(s.typ) })
		if len(l.sets) > 0 && text == origin {
			l.sets = append(l.sets, groupByType(l.keys.records, l.zone.SOA().TTL)...)
		}
	}
	// A name without records still exists if there are names below it.
	if l.exists = len(l.sets) > 0; !l.exists {
		_, outcome := set.Answer(nil, &q, &zone.Reply{Max: zone.MaxMessage})
		l.exists = outcome != zone.NoName
	}
	return l, nil
}

func (l *lookup) find(typ zone.Type) *rrset {
	if i := slices.IndexFunc(l.sets, func(s rrset) bool { return s.typ == typ }); i >= 0 {
		return &l.sets[i]
	}
	return nil
}

// appendSigned adds a set with its signatures to a section.
func (r *reply) appendSigned(ctx context.Context, section *[]dns.RR, l *lookup, owner string, set rrset) error {
	var signatures [][]byte
	keys := []*Key{l.keys.active}
	switch {
	case l.keys.active == nil: // The zone is not signed online, so use its stored signatures.
		keys = nil
		signatures = slices.DeleteFunc(slices.Clone(l.signatures), func(s []byte) bool { return typeCovered(s) != set.typ })
	// DNSKEY, CDS and CDNSKEY sets are signed with every key, and other sets only with the active key.
	case isKeyType(set.typ):
		keys = l.keys.all
	}
	for _, k := range keys {
		s, err := r.sign(ctx, k, owner, set, r.valid)
		if err != nil {
			return err
		}
		signatures = append(signatures, s)
	}
	for _, data := range set.data {
		*section = append(*section, wire.RR(owner, uint16(set.typ), set.ttl, data))
	}
	for _, data := range signatures {
		*section = append(*section, wire.RR(owner, dns.TypeRRSIG, set.ttl, data))
	}
	return nil
}

// addDenial adds a negative answer. A nonexistent name is shown as having only the type NXNAME (RFC 9824 section 3.1), which takes one NSEC
// record and reveals no other name.
func (r *reply) addDenial(ctx context.Context, l *lookup) error {
	m := &r.m
	soa, origin := l.zone.SOA(), l.keys.active.owner
	sets := l.sets
	if !l.exists {
		sets = []rrset{{typ: typeNXNAME}}
	}
	nsecSet := nsec(nameText(successor(l.name, origin)), sets, negativeTTL(soa))
	if typ := r.q.Type(); typ == zone.TypeNSEC || typ == zone.TypeRRSIG {
		// An RRSIG query is answered with the signature of the NSEC record, the only signature that exists for every name.
		err := r.appendSigned(ctx, &m.Answer, l, l.owner, nsecSet)
		m.Answer = slices.DeleteFunc(m.Answer, func(rr dns.RR) bool { return typ == zone.TypeRRSIG && rr.Header().Rrtype == dns.TypeNSEC })
		return err
	}
	// Only a client that announces support for compact denial gets NXDOMAIN. Other clients get NOERROR, which matches the NSEC record.
	if !l.exists && r.q.Compact() {
		m.Rcode = dns.RcodeNameError
	}
	start, _ := dns.PrevLabel(l.owner, zone.Labels(origin))
	if err := r.appendSigned(ctx, &m.Ns, l, dns.Fqdn(l.owner[start:]), rrset{zone.TypeSOA, soa.TTL, [][]byte{soa.Data}}); err != nil {
		return err
	}
	for _, rr := range m.Ns {
		rr.Header().Ttl = nsecSet.ttl // RFC 2308 section 3
	}
	return r.appendSigned(ctx, &m.Ns, l, l.owner, nsecSet)
}

// successor returns the next name in canonical order, by prepending a label of one zero octet (RFC 9824 section 3.1). If that is too long,
// it returns the next name at the same depth (RFC 4471 section 3.1.1), or the origin.
func successor(name, origin []byte) []byte {
	if len(name)+2 <= wire.MaxName {
		return append([]byte{1, 0}, name...)
	}
	rest := name
	for len(rest) > len(origin) {
		label, parent := rest[1:1+rest[0]], rest[1+rest[0]:]
		// If the first label can grow, append a zero octet to it.
		if len(label) < wire.MaxLabel && len(rest) < wire.MaxName {
			next := append([]byte{byte(len(label) + 1)}, label...)
			return append(append(next, 0), parent...)
		}
		// Drop octets that cannot be incremented, and skip upper case, which is not canonical.
		for len(label) > 0 && label[len(label)-1] == 0xff {
			label = label[:len(label)-1]
		}
		if n := len(label); n > 0 {
			next := append([]byte{byte(n)}, label...)
			if next[n]++; next[n] == 'A' {
				next[n] = 'Z' + 1
			}
			return append(next, parent...)
		}
		rest = parent
	}
	return bytes.Clone(origin)
}
