//go:build machine

package interop

import (
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// explanations lists the accepted differences between our DNS responses and those of NSD and Knot. TestDifferential assigns each
// difference to the first entry that matches, and fails if there is none. The texts become docs/reference/dns-differences.md.
var explanations = slices.Concat(malformedExplanations, refusedExplanations, answerExplanations, optionalDataExplanations)

// malformedExplanations are about queries that at least one server calls malformed.
var malformedExplanations = []explanation{
	{
		query: "malformed queries, and others that get an error code", peers: onlyNSD, fields: replyOnly,
		ours: "the code, each time", theirs: "the code a few times a second, otherwise no response; TCP is closed",
		why: "Both are valid. We rate-limit only unknown sources.", rfc: "RFC 1035 4.1.1, RFC 7766 6.2.1",
		match: func(d difference) bool {
			return d.peerSilent() && d.ourCodeIn(dns.RcodeFormatError, dns.RcodeNotImplemented, dns.RcodeNotAuth, dns.RcodeRefused)
		},
	},
	{
		query: "a question that cannot be read, or more or fewer questions than one", peers: onlyKnot, fields: replyOnly,
		ours: "FORMERR", theirs: "no response; TCP is closed",
		why: "We follow the RFC: the client should learn why there is no answer.", rfc: "RFC 1035 4.1.1, RFC 9619 4",
		match: func(d difference) bool { return d.peerSilent() && d.malformed() && !d.shape.oneQuestion },
	},
	{
		query: "AA, TC, RA, Z or a code in a query", peers: onlyNSD, fields: replyOrCode,
		ours: "the answer", theirs: "FORMERR, or silence after a few",
		why: "Both are valid: these mean nothing in a query. We are liberal, as Knot is.", rfc: "RFC 1035 4.1.1",
		match: func(d difference) bool {
			s := d.shape
			return (s.aa || s.tc || s.ra || s.z || s.rcode != 0) && (d.peerSilent() || d.theirCodeIn(dns.RcodeFormatError))
		},
	},
	{
		query: "records in the answer, authority or additional section of a query", peers: onlyNSD, fields: replyOrCode,
		ours: "the answer", theirs: "FORMERR, or silence after a few",
		why: "Both are valid: we ignore them, as Knot does.", rfc: "RFC 1035 4.1.1",
		match: func(d difference) bool {
			return len(d.shape.otherTypes) > 0 && (d.peerSilent() || d.theirCodeIn(dns.RcodeFormatError))
		},
	},
	{
		query: "a record in a query whose data is not of its type", peers: onlyKnot, fields: replyOrCode,
		ours: "the answer", theirs: "FORMERR",
		why: "Both are valid: we do not parse records that we ignore.", rfc: "RFC 1035 4.1.3",
		match: func(d difference) bool { return len(d.shape.otherTypes) > 0 && d.theirCodeIn(dns.RcodeFormatError) },
	},
	{
		query: "a record in a query with an invalid owner name", peers: both, fields: replyOrCode,
		ours: "the answer", theirs: "FORMERR",
		why: "Both are valid: we do not parse records that we ignore.", rfc: "RFC 1035 4.1.4",
		match: func(d difference) bool {
			return d.shape.oneQuestion && d.shape.trailingBytes < 0 && !d.malformed() && (d.peerSilent() || d.theirCodeIn(dns.RcodeFormatError))
		},
	},
	{
		query: "trailing bytes after the last record", peers: onlyNSD, fields: replyOrCode,
		ours: "FORMERR", theirs: "the answer",
		why: "We and Knot follow the RFC: the record counts contradict the message length.", rfc: "RFC 1035 4.1",
		match: func(d difference) bool { return d.malformed() && d.shape.trailingBytes > 0 },
	},
	{
		query: "no question and no cookie", peers: onlyNSD, fields: replyOrCode,
		ours: "FORMERR", theirs: "NOERROR without records",
		why: "We follow the RFC: only a cookie request may omit the question.", rfc: "RFC 9619 4, RFC 7873 5.4",
		match: func(d difference) bool {
			return d.malformed() && d.shape.questions == 0 && d.theirCodeIn(dns.RcodeSuccess)
		},
	},
	{
		query: "no question, but a cookie", peers: onlyKnot, fields: replyOrCode,
		ours: "NOERROR with a server cookie", theirs: "FORMERR",
		why: "We and NSD follow the RFC.", rfc: "RFC 7873 5.4",
		match: func(d difference) bool {
			return d.ourCodeIn(dns.RcodeSuccess) && d.shape.questions == 0 && d.theirCodeIn(dns.RcodeFormatError)
		},
	},
	{
		query: "an OPT record whose owner is not the root", peers: onlyKnot, fields: replyOrCode,
		ours: "FORMERR", theirs: "the answer",
		why: "We and NSD follow the RFC: it must be the root.", rfc: "RFC 6891 6.1.2",
		match: func(d difference) bool {
			return d.malformed() && slices.ContainsFunc(d.shape.opts, func(o optShape) bool { return o.nonRootOwner })
		},
	},
	{
		query: "more than 1536 octets over UDP, 4096 over TCP", peers: both, fields: replyOrCode,
		ours: "FORMERR", theirs: "the answer",
		why: "We advertise 1232 for UDP. No supported query needs more over TCP, and the limit bounds memory.", rfc: "RFC 6891 6.2.5",
		match: func(d difference) bool {
			return d.malformed() && len(d.probe.msg) > 1536 && (!d.tcp || len(d.probe.msg) > 4096)
		},
	},
	{
		query: "malformed queries", peers: onlyKnot, fields: []string{"connection"},
		ours: "the connection stays open", theirs: "it is closed",
		why: "Both are valid. The length before each message says where the next begins.", rfc: "RFC 7766 6.2.1",
		match: func(d difference) bool { return d.ourCodeIn(dns.RcodeFormatError) },
	},
	{
		query: "a response in place of a query, or less than a header", peers: both, fields: []string{"connection"},
		ours: "the connection is closed", theirs: "it stays open",
		why: "Both are valid: no real client sends this.", rfc: "RFC 7766 6.2.1",
		match: func(d difference) bool { return d.ours["reply"] == "silence" && d.ours["connection"] == "closed" },
	},
	{
		query: "malformed queries whose question can be read", peers: onlyNSD, fields: []string{"question"},
		ours: "the question is repeated", theirs: "it is not",
		why: "We and Knot follow the RFC: an answer has header, question and OPT record even then.", rfc: "RFC 6891 7",
		match: func(d difference) bool {
			return d.malformed() && d.ours["question"] == "repeated" && d.theirs["question"] == "none"
		},
	},
	{
		query: "malformed queries whose question cannot be read", peers: both, fields: []string{"flags"},
		ours: "RD is repeated", theirs: "it is not",
		why: "We follow the RFC: RD is copied into the response.", rfc: "RFC 1035 4.1.1",
		match: func(d difference) bool {
			return d.malformed() && strings.TrimSuffix(d.ours["flags"], " rd") == d.theirs["flags"]
		},
	},
	{
		query: "an OPT record and something malformed", peers: both, fields: []string{"opt"},
		ours: "FORMERR with an OPT record", theirs: "FORMERR without",
		why: "We follow the RFC: it distinguishes us from servers without EDNS.", rfc: "RFC 6891 7",
		match: func(d difference) bool { return d.malformed() && d.theirs["opt"] == "none" },
	},
}

// refusedExplanations cover requests that are not ordinary lookups, such as other opcodes, classes and EDNS versions.
var refusedExplanations = []explanation{
	{
		query: "opcodes other than QUERY and NOTIFY", peers: onlyNSD, fields: []string{"question", "opt"},
		ours: "NOTIMP with question and OPT record", theirs: "NOTIMP without",
		why: "We and Knot follow the RFC.", rfc: "RFC 6891 6.1.1",
		match: func(d difference) bool { return d.ourCodeIn(dns.RcodeNotImplemented) },
	},
	{
		query: "opcodes other than QUERY and NOTIFY, malformed", peers: onlyKnot, fields: replyOrCode,
		ours: "NOTIMP", theirs: "FORMERR, or silence",
		why: "We follow the RFC: the form of a message of an unknown opcode is unknown.", rfc: "RFC 1035 4.1.1",
		match: func(d difference) bool {
			return d.ourCodeIn(dns.RcodeNotImplemented) && d.shape.trailingBytes != 0 && (d.peerSilent() || d.theirCodeIn(dns.RcodeFormatError))
		},
	},
	{
		query: "opcodes other than QUERY, with AA, TC, RA, Z, AD or CD", peers: onlyNSD, fields: []string{"flags", "tc"},
		ours: "none is set", theirs: "they are repeated",
		why: "We follow the RFC: they are the server's to set.", rfc: "RFC 1035 4.1.1, RFC 4035 3.1.6",
		match: func(d difference) bool { return d.shape.opcode != dns.OpcodeQuery },
	},
	{
		query: "opcodes other than QUERY and NOTIFY, of other classes than IN", peers: onlyKnot, fields: replyOrCode,
		ours: "NOTIMP", theirs: "REFUSED",
		why: "Both are valid: both errors apply.", rfc: "RFC 1035 4.1.1",
		match: func(d difference) bool {
			return d.ourCodeIn(dns.RcodeNotImplemented) && d.shape.class != dns.ClassINET && d.theirCodeIn(dns.RcodeRefused)
		},
	},
	{
		query: "an EDNS version other than 0 and something malformed", peers: onlyNSD, fields: replyOrCode,
		ours: "FORMERR", theirs: "BADVERS",
		why: "Both are valid: both errors apply.", rfc: "RFC 6891 6.1.3, 7",
		match: func(d difference) bool { return d.malformed() && d.theirs["code"] == "BADVERS" },
	},
	{
		query: "an EDNS version other than 0, with DO or NSID", peers: onlyNSD, fields: []string{"opt", "options"},
		ours: "DO is repeated, NSID answered", theirs: "neither",
		why: "Both are valid: we treat both as in version 0.", rfc: "RFC 6891 6.1.3, RFC 3225 3",
		match: func(d difference) bool { return d.ours["code"] == "BADVERS" },
	},
	{
		query: "an EDNS version other than 0, with CD", peers: onlyNSD, fields: []string{"flags"},
		ours: "CD is clear", theirs: "it is repeated",
		why: "We and Knot follow the RFC: an authoritative server should clear it.", rfc: "RFC 4035 3.1.6",
		match: func(d difference) bool { return d.ours["code"] == "BADVERS" },
	},
	{
		query: "UPDATE", peers: onlyKnot, fields: replyOrCode,
		ours: "NOTIMP", theirs: "FORMERR",
		why: "We do not implement it. Knot does, and rejects the zone section.", rfc: "RFC 2136 3.1",
		match: func(d difference) bool { return d.shape.opcode == dns.OpcodeUpdate },
	},
	{
		query: "NOTIFY", peers: both, fields: replyOrCode,
		ours: "REFUSED", theirs: "NSD: NXDOMAIN; Knot: NOTAUTH",
		why: "We have no primary to accept it from, and no RFC specifies a code for that.", rfc: "RFC 1996 3.10",
		match: func(d difference) bool { return d.shape.opcode == dns.OpcodeNotify },
	},
	{
		query: "version.bind in class CH, and similar", peers: both, fields: replyOrCode,
		ours: "REFUSED", theirs: "their name and version",
		why: "We do not disclose our version. NSID identifies a server if the operator named it.", rfc: "RFC 4892 4",
		match: func(d difference) bool { return d.shape.class == dns.ClassCHAOS && d.ourCodeIn(dns.RcodeRefused) },
	},
	{
		query: "class ANY", peers: both, fields: replyOrCode,
		ours: "REFUSED", theirs: "the answer of class IN",
		why: "Both are valid: nobody has to be authoritative for all classes, and no client asks.", rfc: "RFC 1035 3.2.5",
		match: func(d difference) bool { return d.shape.class == dns.ClassANY && d.ourCodeIn(dns.RcodeRefused) },
	},
	{
		query: "classes other than IN and ANY", peers: both, fields: []string{"extended error"},
		ours: "REFUSED with extended error 20 (Not Authoritative)", theirs: "NSD: 21 (Not Supported); Knot: none",
		why: "All are valid.", rfc: "RFC 8914 4.21",
		match: func(d difference) bool { return d.ourCodeIn(dns.RcodeRefused) && d.shape.class != dns.ClassINET },
	},
	{
		query: "classes other than IN and ANY", peers: onlyNSD, fields: []string{"question"},
		ours: "the question is repeated", theirs: "it is not",
		why: "We and Knot follow the RFC: an answer repeats the question.", rfc: "RFC 6891 7",
		match: func(d difference) bool { return d.ourCodeIn(dns.RcodeRefused) && d.shape.class != dns.ClassINET },
	},
	{
		query: "a TSIG record with an unknown key", peers: onlyNSD, fields: []string{"question"},
		ours: "the question is repeated", theirs: "it is not",
		why: "We and Knot follow the RFC: an answer repeats the question.", rfc: "RFC 8945 5.2",
		match: func(d difference) bool {
			return d.ourCodeIn(dns.RcodeNotAuth) && slices.Contains(d.shape.otherTypes, dns.TypeTSIG)
		},
	},
	{
		query: "transfers without a key", peers: both, fields: replyOrCode,
		ours: "REFUSED", theirs: "NOTAUTH where the name is no zone, NOTIMP for AXFR over UDP",
		why: "Both are valid: a client without a key cannot even learn which zones exist.", rfc: "RFC 5936 2.2.1, 5",
		match: func(d difference) bool {
			return isRefusedTransfer(d) && d.theirCodeIn(dns.RcodeNotAuth, dns.RcodeNotImplemented)
		},
	},
	{
		query: "type 0", peers: onlyKnot, fields: replyOrCode,
		ours: "NODATA or NXDOMAIN", theirs: "NOTIMP",
		why: "We and NSD follow the RFC: unknown types have no records.", rfc: "RFC 3597 3",
		match: func(d difference) bool { return d.shape.typ == 0 && d.theirCodeIn(dns.RcodeNotImplemented) },
	},
	{
		query: "a server cookie that is not ours, over UDP", peers: onlyKnot, fields: replyOrCode,
		ours: "the answer with a new cookie", theirs: "BADCOOKIE",
		why: "Both are valid: we ask for a cookie only where the rate is limited.", rfc: "RFC 7873 5.2.4",
		match: func(d difference) bool {
			return len(d.shape.opts) > 0 && d.shape.opts[0].cookie >= 0 && d.theirCodeIn(dns.RcodeBadCookie)
		},
	},
}

// isRefusedTransfer reports whether the query was a zone transfer that we refused.
func isRefusedTransfer(d difference) bool {
	return (d.shape.typ == dns.TypeAXFR || d.shape.typ == dns.TypeIXFR) && d.ourCodeIn(dns.RcodeRefused)
}

// answerExplanations cover differences in the records of an answer.
var answerExplanations = []explanation{
	{
		query: "ANY", peers: both, fields: append(sections, "tc"),
		ours: "HINFO \"RFC8482\"", theirs: "one RRset of the name",
		why: "All are valid.", rfc: "RFC 8482 4.1, 4.2",
		match: func(d difference) bool { return d.shape.typ == dns.TypeANY },
	},
	{
		query: "NSEC or RRSIG of an alias in an unsigned zone", peers: onlyNSD, fields: append(sections, "code"),
		ours: "NODATA", theirs: "the alias is followed",
		why: "Both are valid: these types belong to the alias itself. Knot does as we do.", rfc: "RFC 2181 10.1, RFC 4034 3, 4",
		match: func(d difference) bool {
			return (d.shape.typ == dns.TypeNSEC || d.shape.typ == dns.TypeRRSIG) && strings.HasSuffix(d.shape.name, plainOrigin)
		},
	},
	{
		query: "RRSIG", peers: both, fields: append(sections, "tc"),
		ours: "all signatures of the name", theirs: "one of them, as for ANY",
		why: "All are valid: no resolver asks.", rfc: "RFC 4035 3.1, RFC 8482 4",
		match: func(d difference) bool { return d.shape.typ == dns.TypeRRSIG },
	},
	{
		query: "more than five aliases in a row", peers: both, fields: append(sections, "tc"),
		ours: "the first eight", theirs: "NSD: all, up to its own bound; Knot: five or six",
		why: "All are valid: the resolver goes on from the last.", rfc: "RFC 1034 4.3.2",
		match: func(d difference) bool { return strings.HasPrefix(d.shape.name, "chain") },
	},
	{
		query: "NSEC3 of an alias", peers: onlyNSD, fields: append(sections, "code"),
		ours: "the alias is followed", theirs: "NODATA",
		why: "We and Knot follow the RFC: NSEC3 records have owners of their own.", rfc: "RFC 1034 4.3.2, RFC 5155 3",
		match: func(d difference) bool { return d.shape.typ == dns.TypeNSEC3 },
	},
	{
		query: "an alias of a name in another zone of the server", peers: both, fields: append(sections, "tc"),
		ours: "it is followed", theirs: "it is not",
		why: "All are valid; resolvers ask again for what they do not trust.", rfc: "RFC 1034 4.3.2",
		match: func(d difference) bool { return strings.HasPrefix(d.shape.name, "neighbour.signed.") },
	},
	{
		query: "SRV", peers: onlyNSD, fields: []string{"additional"},
		ours: "the targets' addresses", theirs: "nothing, as it is configured for minimal responses",
		why: "Both are valid, and Knot does as we do.", rfc: "RFC 2782",
		match: func(d difference) bool { return d.shape.typ == dns.TypeSRV && d.theirs["additional"] == "" },
	},
	{
		query: "answers close to the size limit, over UDP", peers: both, fields: []string{"tc"},
		ours: "TC", theirs: "the answer",
		why: "All are valid: we do not compress names in the data of records, so that ours are a little larger.", rfc: "RFC 1035 4.1.4, RFC 3597 4",
		match: func(d difference) bool { return !d.tcp && d.ours["tc"] == "true" && d.shape.udpLimit() <= 513 },
	},
	{
		query: "SRV of signed targets, with DO", peers: onlyKnot, fields: []string{"additional"},
		ours: "as many addresses as there is room for, each with its signature", theirs: "more addresses, some without",
		why: "Both are valid: additional records are optional.", rfc: "RFC 4035 3.1.1",
		match: func(d difference) bool {
			return !d.tcp && d.shape.typ == dns.TypeSRV && len(d.shape.opts) > 0 && d.shape.opts[0].do
		},
	},
	{
		query: "NS whose servers' addresses are in another zone of the server", peers: both, fields: []string{"additional"},
		ours: "their addresses", theirs: "nothing",
		why: "All are valid: additional records are optional.", rfc: "RFC 1034 4.3.2",
		match: func(d difference) bool {
			return d.shape.typ == dns.TypeNS && !strings.HasSuffix(d.shape.name, plainOrigin) && d.theirs["additional"] == ""
		},
	},
}

// optionalDataExplanations cover data that a server may omit.
var optionalDataExplanations = []explanation{
	{
		query: "questions over TCP with an OPT record", peers: both, fields: []string{"keepalive"},
		ours: "the idle time of the connection", theirs: "nothing",
		why: "Both are valid.", rfc: "RFC 7828 3.3.2",
		match: func(d difference) bool { return d.tcp && d.ours["keepalive"] == "given" },
	},
}
