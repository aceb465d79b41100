//go:build machine

package interop

import (
	"encoding/binary"

	"github.com/miekg/dns"
)

// shape describes the structure of a test query, which may be malformed, as far as it can be parsed. The differential test uses it to
// recognize the queries to which servers are known to respond differently.
type shape struct {
	hasHeader            bool // The message has at least 12 bytes.
	aa, tc, ra, z        bool
	opcode, rcode        int
	questions            int
	answers, authorities int
	extras               int
	// oneQuestion is true if there is exactly one question and it can be parsed.
	oneQuestion bool
	name        string
	typ         uint16
	class       uint16
	// trailingBytes is the number of bytes after the last record, or -1 if the records cannot be parsed.
	trailingBytes int
	opts          []optShape
	// otherTypes are the types of the records other than OPT.
	otherTypes []uint16
}

// optShape is an OPT record.
type optShape struct {
	version            byte
	size               uint16
	nonRootOwner       bool
	last, validOptions bool
	do                 bool
	cookie             int // The length of the first cookie, -1 without.
}

// shapeOf parses as much of msg as it can.
func shapeOf(msg []byte) (s shape) {
	s.trailingBytes = -1
	if len(msg) < headerSize {
		return s
	}
	flags := binary.BigEndian.Uint16(msg[2:])
	s.hasHeader, s.opcode, s.rcode = true, int(flags>>11&0xf), int(flags&0xf)
	s.aa, s.tc, s.ra, s.z = flags&0x400 != 0, flags&0x200 != 0, flags&0x80 != 0, flags&0x40 != 0
	count := func(at int) int { return int(binary.BigEndian.Uint16(msg[at:])) }
	s.questions, s.answers, s.authorities, s.extras = count(qdCount), count(anCount), count(nsCount), count(arCount)
	off := headerSize
	for i := range s.questions {
		name, end, err := dns.UnpackDomainName(msg, off)
		if err != nil || end+4 > len(msg) || hasPointer(msg[off:end]) {
			return s
		}
		if i == 0 {
			s.name, s.typ, s.class = dns.CanonicalName(name), binary.BigEndian.Uint16(msg[end:]), binary.BigEndian.Uint16(msg[end+2:])
		}
		off = end + 4
	}
	s.oneQuestion = s.questions == 1
	for range s.answers + s.authorities + s.extras {
		if off = s.parseRecord(msg, off); off < 0 {
			return s
		}
	}
	s.trailingBytes = len(msg) - off
	return s
}

// hasPointer reports whether a name contains a compression pointer.
func hasPointer(name []byte) bool {
	for i := 0; i < len(name); i += 1 + int(name[i]) {
		if name[i] >= 0xc0 {
			return true
		}
	}
	return false
}

// udpLimit returns the largest UDP response that the query allows, in bytes.
func (s shape) udpLimit() int {
	if len(s.opts) == 0 {
		return dns.MinMsgSize
	}
	return max(dns.MinMsgSize, int(s.opts[0].size))
}

// parseRecord parses the record at off into s. It returns the offset after the record, or -1 if it cannot be parsed.
func (s *shape) parseRecord(msg []byte, off int) int {
	_, next, err := dns.UnpackDomainName(msg, off)
	if err != nil || next+10 > len(msg) {
		return -1
	}
	typ, end := binary.BigEndian.Uint16(msg[next:]), next+10+int(binary.BigEndian.Uint16(msg[next+8:]))
	if end > len(msg) {
		return -1
	}
	if typ != dns.TypeOPT {
		s.otherTypes = append(s.otherTypes, typ)
		return end
	}
	o := optShape{
		version: msg[next+5], size: binary.BigEndian.Uint16(msg[next+2:]), nonRootOwner: msg[off] != 0,
		validOptions: true, cookie: -1, do: msg[next+6]&0x80 != 0,
		last: end == len(msg),
	}
	for data := msg[next+10 : end]; len(data) > 0; {
		if len(data) < 4 || 4+int(binary.BigEndian.Uint16(data[2:])) > len(data) {
			o.validOptions = false
			break
		}
		size := int(binary.BigEndian.Uint16(data[2:]))
		if binary.BigEndian.Uint16(data) == dns.EDNS0COOKIE && o.cookie < 0 {
			o.cookie = size
		}
		data = data[4+size:]
	}
	s.opts = append(s.opts, o)
	return end
}
