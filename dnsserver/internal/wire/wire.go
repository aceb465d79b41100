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
	// QuestionTail is a question without its name, and Fixed a record without its owner and data.
	QuestionTail = 4
	Fixed        = 10
)

// RR returns a record of class IN for the library. The name is in presentation form, with final dot.
func RR(name string, typ uint16, ttl uint32, data []byte) dns.RR {
	return &dns.RFC3597{Hdr: dns.RR_Header{Name: name, Rrtype: typ, Class: dns.ClassINET, Ttl: ttl}, Rdata: hex.EncodeToString(data)}
}

// Append appends an uncompressed record, and sets its Rdlength. It panics if the record cannot be packed: it must not come unchecked
// from outside.
func Append(dst []byte, rr dns.RR) []byte {
	packed := append(dst, make([]byte, dns.Len(rr)+1)...)
	end, err := dns.PackRR(rr, packed, len(dst), nil, false)
	if err != nil {
		panic("wire: " + err.Error())
	}
	return packed[:end]
}

// Data returns the data of a record, under the conditions of Append.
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

// Walk visits the records of a message and returns the offset after them. It fails if the message is cut or visit returns false.
func Walk(msg []byte, visit func(Record) bool) (off int, ok bool) {
	if len(msg) < Header {
		return 0, false
	}
	u16 := func(at int) int { return int(binary.BigEndian.Uint16(msg[at:])) }
	off = Header
	for range u16(4) {
		off, ok = SkipName(msg, off)
		if off += QuestionTail; !ok || off > len(msg) {
			return 0, false
		}
	}
	for left := u16(6) + u16(8) + u16(10); left > 0; left-- {
		fields, ok := SkipName(msg, off)
		if !ok || fields+Fixed > len(msg) {
			return 0, false
		}
		r := Record{Start: off, Fields: fields, End: fields + Fixed + u16(fields+8), Type: uint16(u16(fields)), Additional: left <= u16(10), Last: left == 1}
		if off = r.End; off > len(msg) || !visit(r) {
			return 0, false
		}
	}
	return off, true
}
