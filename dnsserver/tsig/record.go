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
		return start == 0 || r.Additional && r.Last // RFC 8945 section 5.1
	})
	if ok && start == 0 {
		return nil, nil, ErrUnsigned
	}
	if !ok || end != len(msg) {
		return nil, nil, ErrFormat
	}
	rr, _, err := dns.UnpackRR(msg, start)
	r, ok := rr.(*dns.TSIG)
	// The library accepts data that ends after any field.
	if err != nil || !ok || r.Hdr.Class != dns.ClassANY || r.Hdr.Ttl != 0 || r.Algorithm == "" || len(r.OtherData) != 2*int(r.OtherLen) ||
		len(wire.Data(dns.Copy(r))) != int(r.Hdr.Rdlength) {
		return nil, nil, ErrFormat
	}
	r.Hdr.Name, r.Algorithm = dns.CanonicalName(r.Hdr.Name), dns.CanonicalName(r.Algorithm)
	stripped := bytes.Clone(msg[:start])
	countAdditional(stripped, -1)
	return stripped, r, nil
}

func countAdditional(msg []byte, n int) {
	binary.BigEndian.PutUint16(msg[10:], binary.BigEndian.Uint16(msg[10:])+uint16(n))
}

// sum returns the MAC of a message without its TSIG record (RFC 8945 section 4.3), in hexadecimal. It is empty if the record has
// none, as with BADKEY and BADSIG.
func (s *Session) sum(r dns.TSIG, msg []byte) string {
	_, mac, err := dns.TsigGenerateWithProvider(&dns.Msg{Extra: []dns.RR{&r}}, signer{session: s, msg: msg}, s.last, s.follows)
	if err != nil {
		return ""
	}
	return mac
}

// signer signs msg in place of the empty message that the library is given. Packing msg again could change its octets, and the
// library verifies no message with the code NOTAUTH.
type signer struct {
	dns.TsigProvider
	session *Session
	msg     []byte
}

// Generate gets the previous MAC if there is one, a header, and the TSIG variables.
func (s signer) Generate(input []byte, _ *dns.TSIG) ([]byte, error) {
	header := 0
	if last := s.session.last; last != "" {
		header = 2 + len(last)/2
	}
	h := hmac.New(s.session.key.algorithm.hash().New, []byte(s.session.key.secret))
	h.Write(input[:header+2]) // The id is the original one, which forwarders may have changed in msg.
	h.Write(s.msg[2:])
	h.Write(input[header+wire.Header:])
	return h.Sum(nil), nil
}
