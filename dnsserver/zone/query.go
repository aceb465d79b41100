package zone

import (
	"encoding/binary"

	"github.com/provisionr/provisionr/dnsserver/internal/wire"
)

// Query is a query parsed by [Parse]. It refers to the message's bytes without copying them. It can be reused for another message.
type Query struct {
	msg    []byte
	cookie []byte
	// end is the offset after the question, or 0 if none was read.
	end uint16
	// size is the sender's UDP limit.
	size    uint16
	typ     Type
	class   uint16
	code    Rcode
	version uint8
	// do and compact are the OPT flags of RFC 3225 and RFC 9824.
	edns, do, compact, nsid, signed bool
	nameLen                         uint8
	// name is the question's name in lower case.
	name [maxName]byte
}

// Verdict is the result of [Parse]. It says how a message must be handled.
type Verdict uint8

const (
	// Drop means that the message is not a query and gets no response.
	Drop Verdict = iota
	// Fail means that the query gets a response with [Query.Code] and no records.
	Fail
	// Ask means that the message is an ordinary, well-formed query. Pass it to [Set.Answer].
	Ask
	// Special means that the message is a well-formed transfer request, NOTIFY or TSIG-signed message.
	Special
)

// Parse parses msg into q, overwriting its previous contents. It does not allocate.
func Parse(msg []byte, q *Query) Verdict {
	*q = Query{}
	// The QR flag marks a response, which must never be answered.
	if len(msg) < headerSize || len(msg) > MaxMessage || msg[2]&flagQR != 0 {
		return Drop
	}
	q.msg = msg
	opcode := q.Opcode()
	questions := binary.BigEndian.Uint16(msg[4:])
	known := opcode == OpcodeQuery || opcode == OpcodeNotify
	// There is at most one question (RFC 9619). It is parsed even for an unknown opcode, because an error response includes the
	// question and an OPT record if they could be read (RFC 6891 section 7).
	var wellFormed bool
	switch questions {
	case 0:
		wellFormed = known && q.parseRecords()
	case 1:
		wellFormed = q.parseQuestion() && q.parseRecords()
	}
	onlyCookie := questions == 0 && opcode == OpcodeQuery && q.cookie != nil
	switch {
	case !known:
		q.cookie = nil
		return q.fail(NotImplemented)
	case !wellFormed:
		q.cookie = nil
		return q.fail(FormatError)
	case onlyCookie && q.version == 0 && !q.signed:
		return q.fail(Success) // The client only requests a server cookie (RFC 7873 section 5.4).
	case questions == 0:
		return q.fail(FormatError)
	// The TSIG signature is verified before the remaining checks, so that an error response can be signed too.
	case q.signed:
		return Special
	case q.edns && q.version != 0:
		return q.fail(BadVersion)
	case opcode == OpcodeNotify, q.typ == TypeAXFR, q.typ == TypeIXFR:
		return Special
	}
	return Ask
}

func (q *Query) fail(code Rcode) Verdict {
	q.code = code
	return Fail
}

// parseQuestion reads the question and reports whether it is well-formed.
func (q *Query) parseQuestion() bool {
	off, ok := scanName(q.msg, headerSize)
	if !ok || off+questionTail > len(q.msg) {
		return false
	}
	// The whole name can be lower-cased, because its length bytes are less than 'A'.
	for i, c := range q.msg[headerSize:off] {
		q.name[i] = lower(c)
	}
	q.nameLen, q.end = uint8(off-headerSize), uint16(off+questionTail)
	q.typ = Type(binary.BigEndian.Uint16(q.msg[off:]))
	q.class = binary.BigEndian.Uint16(q.msg[off+2:])
	return true
}

// parseRecords reads OPT (RFC 6891) and notes TSIG (RFC 8945). It runs before any rate limit, so it unpacks no other record.
func (q *Query) parseRecords() bool {
	end, ok := wire.Walk(q.msg, func(r wire.Record) bool {
		switch Type(r.Type) {
		case TypeTSIG:
			// A TSIG record is valid only as the last record of the additional section.
			q.signed = r.Additional && r.Last
			return q.signed
		case typeOPT:
			// There can be only one OPT record, in the additional section and with the root as its owner.
			allowed := !q.edns && r.Additional && q.msg[r.Start] == 0
			return allowed && q.parseOPT(q.msg[r.Fields:r.End])
		}
		return true
	})
	return ok && end == len(q.msg)
}

// parseOPT parses an OPT record (RFC 6891 section 6.1.2) without its owner name, and reports whether it is well-formed.
func (q *Query) parseOPT(record []byte) bool {
	q.edns = true
	q.size = binary.BigEndian.Uint16(record[2:])
	q.version = record[5]
	q.do = record[6]&(ednsDO>>8) != 0
	q.compact = record[6]&(ednsCO>>8) != 0
	for data := record[wire.Fixed:]; len(data) > 0; {
		if len(data) < 4 {
			return false
		}
		code, size := binary.BigEndian.Uint16(data), int(binary.BigEndian.Uint16(data[2:]))
		if data = data[4:]; size > len(data) {
			return false
		}
		switch code {
		case OptionNSID:
			q.nsid = true
		case OptionCookie:
			// An 8-octet client cookie may be followed by a server cookie of 8 to 32 octets. Only the first option is used (RFC 7873
			// section 5.2).
			if size != 8 && (size < 16 || size > 40) {
				return false
			}
			if q.cookie == nil {
				q.cookie = data[:size:size]
			}
		}
		data = data[size:]
	}
	return true
}

// Code returns the response code for a query for which [Parse] returned [Fail].
func (q *Query) Code() Rcode { return q.code }

// Name returns the question's name in wire form and lower case. It is valid until the next Parse.
func (q *Query) Name() []byte { return q.name[:q.nameLen] }

// Type returns the question's type.
func (q *Query) Type() Type { return q.typ }

// Opcode returns the message's opcode.
func (q *Query) Opcode() int { return int(q.msg[2]&maskOpcode) >> 3 }

// Len returns the number of octets of the message.
func (q *Query) Len() int { return len(q.msg) }

// EDNS reports whether the query has an OPT record.
func (q *Query) EDNS() bool { return q.edns }

// DO reports whether the DNSSEC OK bit is set, which requests signatures (RFC 3225).
func (q *Query) DO() bool { return q.do }

// Compact reports whether the sender understands compact denial (RFC 9824 section 5.1).
func (q *Query) Compact() bool { return q.compact }

// Size returns the sender's UDP size limit in octets, at least 512.
func (q *Query) Size() int { return max(int(q.size), MinUDP) }

// Cookie returns the value of the cookie option (RFC 7873): 8 octets of the client, then 0 or 8 to 32 of the server. It is
// nil if there is none.
func (q *Query) Cookie() []byte { return q.cookie }

// NSID reports whether the query asks for the server's id (RFC 5001).
func (q *Query) NSID() bool { return q.nsid }

// Signed reports whether the query ends in a TSIG record (RFC 8945), which is not checked.
func (q *Query) Signed() bool { return q.signed }
