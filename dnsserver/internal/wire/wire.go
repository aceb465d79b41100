package wire

import (
	"encoding/binary"
	"encoding/hex"

	"github.com/miekg/dns"
)

// Sizes in octets (RFC 1035 sections 2.3.4 and 4.1).
const (
	MaxName  = 255
	MaxLabel = 63
	Header   = 12
	// QuestionTail is the size of a question's type and class. Fixed is the size of a record's type, class, TTL and data length.
	QuestionTail = 4
	Fixed        = 10
)

// RR wraps raw record data in a dns.RR of class IN. The name is in presentation form, with a trailing dot.
func RR(name string, typ uint16, ttl uint32, data []byte) dns.RR {
	return &dns.RFC3597{Hdr: dns.RR_Header{Name: name, Rrtype: typ, Class: dns.ClassINET, Ttl: ttl}, Rdata: hex.EncodeToString(data)}
}

// Append appends rr to dst without compression, and sets its Rdlength. It panics if the record cannot be packed, so it must not be
// called with unvalidated input.
func Append(dst []byte, rr dns.RR) []byte {
	packed := append(dst, make([]byte, dns.Len(rr)+1)...)
	end, err := dns.PackRR(rr, packed, len(dst), nil, false)
	if err != nil {
		panic("wire: " + err.Error())
	}
	return packed[:end]
}

// Data returns the RDATA of rr. Like [Append], it panics if the record cannot be packed.
func Data(rr dns.RR) []byte {
	packed := Append(nil, rr)
	return packed[len(packed)-int(rr.Header().Rdlength):]
}

// SkipName returns the offset after the name at off, which may end in a compression pointer.
func SkipName(msg []byte, off int) (int, bool) {
	for start := off; off < len(msg) && off-start < MaxName; off += 1 + int(msg[off]) {
		switch n := msg[off]; {
		case n == 0:
			return off + 1, true
		case n >= 0xc0:
			return off + 2, off+2 <= len(msg)
		case n > MaxLabel:
			return 0, false
		}
	}
	return 0, false
}

// Record locates a record in a message: the offsets of its owner, of its type, and of its end.
type Record struct {
	Start, Fields, End int
	Type               uint16
	// Additional and Last say whether it is in the additional section, and the last record of all.
	Additional, Last bool
}

// Walk visits the records of a message and returns the offset after them. It fails if the message is too short or visit returns false.
func Walk(msg []byte, visit func(Record) bool) (off int, ok bool) {
	if len(msg) < Header {
		return 0, false
	}
	u16 := func(at int) int { return int(binary.BigEndian.Uint16(msg[at:])) }
	questions, answers, authorities, additionals := u16(4), u16(6), u16(8), u16(10)
	off = Header
	for range questions {
		off, ok = SkipName(msg, off)
		if off += QuestionTail; !ok || off > len(msg) {
			return 0, false
		}
	}
	for left := answers + authorities + additionals; left > 0; left-- {
		fields, ok := SkipName(msg, off)
		if !ok || fields+Fixed > len(msg) {
			return 0, false
		}
		dataLen := u16(fields + 8)
		r := Record{
			Start: off, Fields: fields, End: fields + Fixed + dataLen,
			Type: uint16(u16(fields)), Additional: left <= additionals, Last: left == 1,
		}
		if off = r.End; off > len(msg) || !visit(r) {
			return 0, false
		}
	}
	return off, true
}
