package zone

import (
	"encoding/binary"

	"github.com/provisionr/provisionr/dnsserver/internal/wire"
)

// Type is a record type (IANA DNS parameters).
type Type uint16

// Record types.
const (
	TypeA       Type = 1
	TypeNS      Type = 2
	TypeCNAME   Type = 5
	TypeSOA     Type = 6
	TypePTR     Type = 12
	TypeHINFO   Type = 13
	TypeTXT     Type = 16
	TypeAAAA    Type = 28
	TypeSRV     Type = 33
	TypeDNAME   Type = 39
	TypeDS      Type = 43
	TypeSSHFP   Type = 44
	TypeRRSIG   Type = 46
	TypeNSEC    Type = 47
	TypeDNSKEY  Type = 48
	TypeCDS     Type = 59
	TypeCDNSKEY Type = 60
	TypeTSIG    Type = 250
	TypeIXFR    Type = 251
	TypeAXFR    Type = 252
	TypeANY     Type = 255
	TypeCAA     Type = 257
	typeOPT     Type = 41
)

// Rcode is a response code (RFC 1035 section 4.1.1, RFC 6891 section 9).
type Rcode uint16

// Response codes.
const (
	Success          Rcode = 0
	FormatError      Rcode = 1
	ServerFailure    Rcode = 2
	NameError        Rcode = 3
	NotImplemented   Rcode = 4
	Refused          Rcode = 5
	NotAuthoritative Rcode = 9
	BadVersion       Rcode = 16
	BadCookie        Rcode = 23
)

// Opcodes (RFC 1035 section 4.1.1, RFC 1996).
const (
	OpcodeQuery  = 0
	OpcodeNotify = 4
)

// EDNS options (RFC 5001, RFC 7873, RFC 8914).
const (
	OptionNSID   = 3
	OptionCookie = 10
	OptionError  = 15
)

const (
	classIN      = 1
	headerSize   = wire.Header
	optSize      = 11
	flagQR       = 0x80
	flagAA       = 0x04
	flagTC       = 0x02
	flagRD       = 0x01
	flagCD       = 0x10
	maskOpcode   = 0x78
	ednsDO       = 0x8000
	ednsCO       = 0x4000
	questionTail = wire.QuestionTail
)

// MinUDP is the UDP message size that every client accepts, in octets (RFC 1035 section 4.2.1).
const MinUDP = 512

// MaxUDP is the largest answer over UDP, in octets: it fits any path without fragments (DNS flag day 2020).
const MaxUDP = 1232

// MaxMessage is the largest DNS message, in octets.
const MaxMessage = 65535

// Reply contains the size limit and EDNS options for an answer.
type Reply struct {
	// Max is the answer's size limit in octets. To fit, parts are dropped in this order: optional records, records (setting TC),
	// options, OPT, the question.
	Max int
	// Options are wire-format EDNS options for the answer's OPT record, which is sent only if the query had one.
	Options []byte
}

// Offsets of the header's counters (RFC 1035 section 4.1.1).
const (
	answerCount     = 6
	authorityCount  = 8
	additionalCount = 10
)

// addToCount adds n to the header's counter at offset off.
func addToCount(msg []byte, off, n int) {
	binary.BigEndian.PutUint16(msg[off:], binary.BigEndian.Uint16(msg[off:])+uint16(n))
}

// appendHeader appends the response header. It also appends the question, if the query had a valid one and it fits within limit.
func (q *Query) appendHeader(dst []byte, code Rcode, flags byte, limit int) []byte {
	flags |= flagQR | q.msg[2]&(maskOpcode|flagRD)
	dst = append(dst, q.msg[0], q.msg[1], flags, byte(code&0xf), 0, 0, 0, 0, 0, 0, 0, 0)
	if q.end > 0 && int(q.end) <= limit {
		dst[len(dst)-headerSize+5] = 1 // QDCOUNT
		dst = append(dst, q.msg[headerSize:q.end]...)
	}
	return dst
}

// appendOPT appends an OPT record to the message at dst[start:], if the query had one and it fits.
func (q *Query) appendOPT(dst []byte, start int, code Rcode, r *Reply) []byte {
	room := r.Max - (len(dst) - start)
	if !q.edns || int(q.end) > r.Max || room < optSize {
		return dst
	}
	options := r.Options
	if room < optSize+len(options) {
		options = nil
	}
	addToCount(dst[start:], additionalCount, 1)
	var do byte
	if q.do {
		do = ednsDO >> 8
	}
	dst = append(dst, 0, 0, byte(typeOPT), MaxUDP>>8, MaxUDP&0xff, byte(code>>4), 0, do, 0, byte(len(options)>>8), byte(len(options)))
	return append(dst, options...)
}

// WithOptions adds EDNS options to a message that ends in an empty OPT record. It returns other messages unchanged.
func WithOptions(msg, options []byte) []byte {
	if len(msg) < optSize || len(options) == 0 {
		return msg
	}
	opt := msg[len(msg)-optSize:]
	isOPT := opt[0] == 0 && opt[1] == 0 && opt[2] == byte(typeOPT) // The root name, then the type.
	isEmpty := opt[9] == 0 && opt[10] == 0
	if !isOPT || !isEmpty {
		return msg
	}
	msg = append(msg[:len(msg):len(msg)], options...)
	binary.BigEndian.PutUint16(msg[len(msg)-len(options)-2:], uint16(len(options)))
	return msg
}

// Refuse appends a response with any given code and no records to dst. It appends nothing if [Parse] returned [Drop].
func (q *Query) Refuse(dst []byte, code Rcode, r *Reply) []byte {
	if len(q.msg) < headerSize {
		return dst
	}
	start := len(dst)
	return q.appendOPT(q.appendHeader(dst, code, 0, r.Max), start, code, r)
}

// Failure parses the query msg and appends a response with the given code and no records to dst. If [Parse] returns [Fail], as for a
// malformed query or an unknown opcode, the code from [Query.Code] is used instead. If msg is not a query, nothing is appended.
func Failure(dst, msg []byte, code Rcode) []byte {
	var q Query
	switch Parse(msg, &q) {
	case Drop:
		return dst
	case Fail:
		code = q.code
	}
	return q.Refuse(dst, code, &Reply{Max: MaxMessage})
}

// CapTTL lowers all TTLs in a message to at most seconds, and reports whether the message is well-formed. A malformed one may be partly
// modified.
func CapTTL(msg []byte, seconds uint32) bool {
	_, ok := wire.Walk(msg, func(r wire.Record) bool {
		// OPT uses the TTL field for flags.
		if ttl := msg[r.Fields+4:]; Type(r.Type) != typeOPT {
			binary.BigEndian.PutUint32(ttl, min(binary.BigEndian.Uint32(ttl), seconds))
		}
		return true
	})
	return ok
}

// Key returns a cache key for a query, and the length of its question section. The key is the question with its name in lower case,
// plus one octet for the presence of OPT and the DO, CO and CD flags (RFC 4035 section 3.2.2). It is empty unless msg is a
// well-formed question.
func Key(msg []byte) (key string, question int) {
	var q Query
	if Parse(msg, &q) != Ask {
		return "", 0
	}
	flags := msg[3] & flagCD
	for i, is := range [...]bool{q.edns, q.do, q.compact} {
		if is {
			flags |= 1 << i
		}
	}
	return string(append(append(q.Name(), msg[q.end-questionTail:q.end]...), flags)), int(q.end) - headerSize
}
