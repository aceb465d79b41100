package tsig

import (
	"bytes"
	"crypto/hmac"
	_ "crypto/sha256" // For Algorithm.hash.
	_ "crypto/sha512"
	"encoding/binary"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/internal/wire"
)

// split returns a copy of a message without its TSIG record, and the record with its names in lower case.
func split(msg []byte) ([]byte, *dns.TSIG, error) {
	start := 0
	end, ok := wire.Walk(msg, func(r wire.Record) bool {
		if r.Type == dns.TypeTSIG {
			start = r.Start
		}
		// A TSIG record must be the last record of the additional section (RFC 8945 section 5.1).
		return start == 0 || (r.Additional && r.Last)
	})
	if ok && start == 0 {
		return nil, nil, ErrUnsigned
	}
	if !ok || end != len(msg) {
		return nil, nil, ErrFormat
	}
	rr, _, err := dns.UnpackRR(msg, start)
	r, ok := rr.(*dns.TSIG)
	if err != nil || !ok {
		return nil, nil, ErrFormat
	}
	if r.Hdr.Class != dns.ClassANY || r.Hdr.Ttl != 0 {
		return nil, nil, ErrFormat
	}
	// Package dns accepts record data that ends after any field, so check that it is complete. OtherData is in hexadecimal.
	if r.Algorithm == "" || len(r.OtherData) != 2*int(r.OtherLen) || len(wire.Data(dns.Copy(r))) != int(r.Hdr.Rdlength) {
		return nil, nil, ErrFormat
	}
	r.Hdr.Name, r.Algorithm = dns.CanonicalName(r.Hdr.Name), dns.CanonicalName(r.Algorithm)
	stripped := bytes.Clone(msg[:start])
	addToARCount(stripped, -1)
	return stripped, r, nil
}

func addToARCount(msg []byte, n int) {
	binary.BigEndian.PutUint16(msg[10:], binary.BigEndian.Uint16(msg[10:])+uint16(n))
}

// computeMAC returns the MAC of a message without its TSIG record (RFC 8945 section 4.3), in hexadecimal. It is empty if the record has
// none, as with BADKEY and BADSIG.
func (s *Session) computeMAC(r dns.TSIG, msg []byte) string {
	_, mac, err := dns.TsigGenerateWithProvider(&dns.Msg{Extra: []dns.RR{&r}}, signer{session: s, msg: msg}, s.lastMAC, s.timersOnly)
	if err != nil {
		return ""
	}
	return mac
}

// signer is a dns.TsigProvider that computes the MAC of the raw bytes in msg. Package dns is given only an empty placeholder message,
// because packing msg again could change its bytes, and because that package refuses to verify a message with the code NOTAUTH.
type signer struct {
	dns.TsigProvider
	session *Session
	msg     []byte
}

// Generate returns the MAC of input with s.msg substituted for the placeholder. input consists of the previous MAC with its length (if
// there is one), the placeholder's header, and the TSIG variables.
func (s signer) Generate(input []byte, _ *dns.TSIG) ([]byte, error) {
	headerOffset := 0
	if last := s.session.lastMAC; last != "" {
		headerOffset = 2 + len(last)/2
	}
	h := hmac.New(s.session.key.algorithm.hash().New, []byte(s.session.key.secret))
	h.Write(input[:headerOffset+2]) // Take the original ID from input, because a forwarder may have changed the ID in msg.
	h.Write(s.msg[2:])
	h.Write(input[headerOffset+wire.Header:])
	return h.Sum(nil), nil
}
