package tsig

import (
	"crypto/hmac"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/internal/wire"
)

// Errors of Verify and Accept.
var (
	// ErrUnsigned means that the message has no TSIG record.
	ErrUnsigned = errors.New("the message is not signed")
	// ErrFormat means that the message or its TSIG record is malformed, or that the TSIG record is not last. Respond with FORMERR.
	ErrFormat = errors.New("the message is malformed")
)

// Code is a TSIG error (RFC 8945 section 3).
type Code uint16

// The errors of RFC 8945 section 3. An answer with one of them has the response code NOTAUTH.
const (
	OK            Code = 0
	BadSignature  Code = 16
	BadKey        Code = 17
	BadTime       Code = 18
	BadTruncation Code = 22
)

// String returns the code's mnemonic.
func (c Code) String() string {
	switch c {
	case OK, BadSignature, BadKey, BadTime, BadTruncation:
		return dns.RcodeToString[int(c)]
	}
	return fmt.Sprintf("TSIG%d", uint16(c))
}

// MaxFudge is the largest accepted clock difference between two servers, and therefore how long a message can be replayed. It is also
// the fudge value of the messages that this package signs, as RFC 8945 section 10 recommends.
const MaxFudge = 300 * time.Second

// Session signs or verifies the responses to one query. Each response's MAC covers the previous MAC. It is not safe for concurrent use.
type Session struct {
	key Key
	// name and algorithm are those that the peer sent, even if the key is unknown.
	name, algorithm string
	code            Code
	// time is when the query was signed, in seconds since 1970.
	time uint64
	// lastMAC is the previous message's MAC, in hexadecimal. timersOnly is true after the first response, because the MACs of later
	// responses cover only the time fields of their TSIG records.
	lastMAC    string
	timersOnly bool
}

// Verify checks a query's signature against keys. It returns a copy of the query without its TSIG record, and the session for the
// response. If the session's Code is not OK, the answer must be NOTAUTH. Errors are [ErrUnsigned] and [ErrFormat].
func Verify(keys []Key, msg []byte, now time.Time) ([]byte, *Session, error) {
	stripped, r, err := split(msg)
	if err != nil {
		return nil, nil, err
	}
	s := &Session{name: r.Hdr.Name, algorithm: r.Algorithm, time: r.TimeSigned}
	i := slices.IndexFunc(keys, func(k Key) bool { return k.owner == r.Hdr.Name && k.algorithm.String()+"." == r.Algorithm })
	if i < 0 {
		s.code = BadKey
		return stripped, s, nil
	}
	s.key = keys[i]
	if s.code, err = s.check(r, stripped, now); err != nil {
		return nil, nil, err
	}
	return stripped, s, nil
}

// Begin signs an outgoing query. It returns a copy of the query with a TSIG record, and the session that verifies the responses.
func Begin(key Key, msg []byte, now time.Time) ([]byte, *Session) {
	s := &Session{key: key, name: key.owner, algorithm: key.algorithm.String() + "."}
	return s.Sign(slices.Clone(msg), now), s
}

// Code returns the result of verifying the query's signature.
func (s *Session) Code() Code { return s.code }

// Key returns the query's key, or the zero Key if no key had the query's key name and algorithm.
func (s *Session) Key() Key { return s.key }

// Overhead returns how many octets Sign adds at most.
func (s *Session) Overhead() int {
	const otherData = 6
	return dns.Len(&dns.TSIG{Hdr: dns.RR_Header{Name: s.name}, Algorithm: s.algorithm}) + s.key.algorithm.hash().Size() + otherData
}

// Sign appends the TSIG record to the session's next message. If the query's key or MAC was bad, the record carries the error and
// no MAC (RFC 8945 section 5.3.2).
func (s *Session) Sign(msg []byte, now time.Time) []byte {
	r := &dns.TSIG{
		Hdr: dns.RR_Header{Name: s.name, Rrtype: dns.TypeTSIG, Class: dns.ClassANY}, Algorithm: s.algorithm,
		TimeSigned: uint64(now.Unix()), Fudge: uint16(MaxFudge / time.Second), OrigId: binary.BigEndian.Uint16(msg), Error: uint16(s.code),
	}
	if s.code == BadTime {
		// Sign with the client's time so that it accepts the error, and include ours so that it can compute the skew.
		r.TimeSigned, r.OtherLen, r.OtherData = s.time, 6, fmt.Sprintf("%012x", now.Unix()&(1<<48-1))
	}
	if r.MAC = s.computeMAC(*r, msg); r.MAC != "" {
		r.MACSize = uint16(len(r.MAC) / 2)
		s.timersOnly = s.lastMAC != ""
		s.lastMAC = r.MAC
	}
	addToARCount(msg, 1)
	return wire.Append(msg, r)
}

// Accept verifies the next response to a query signed by [Begin] and returns a copy without its TSIG record.
func (s *Session) Accept(msg []byte, now time.Time) ([]byte, error) {
	stripped, r, err := split(msg)
	if err != nil {
		return nil, err
	}
	if r.Hdr.Name != s.name || r.Algorithm != s.algorithm {
		return nil, errors.New("the answer is signed with another key")
	}
	if r.MAC == "" && r.Error != 0 {
		return nil, fmt.Errorf("the other side says %s", Code(r.Error))
	}
	next := *s // Check on a copy, so that a bad response does not prevent accepting the real response later.
	switch code, err := next.check(r, stripped, now); {
	case err != nil:
		return nil, err
	case code != OK:
		return nil, fmt.Errorf("the answer has a bad signature: %s", code)
	case r.Error != 0:
		return nil, fmt.Errorf("the other side says %s", Code(r.Error))
	}
	s.lastMAC, s.timersOnly = next.lastMAC, true
	return stripped, nil
}

// check verifies MAC, time and length, in this order (RFC 8945 section 5.2).
func (s *Session) check(r *dns.TSIG, stripped []byte, now time.Time) (Code, error) {
	size := uint16(s.key.algorithm.hash().Size())
	if r.MACSize > size || r.MACSize < max(10, size/2) {
		return 0, ErrFormat
	}
	if sum := s.computeMAC(*r, stripped); sum == "" || !hmac.Equal([]byte(sum[:len(r.MAC)]), []byte(r.MAC)) {
		return BadSignature, nil
	}
	s.lastMAC = r.MAC
	skew := int64(r.TimeSigned) - now.Unix() // TimeSigned has 48 bits, so this cannot overflow.
	fudge := min(int64(r.Fudge), int64(MaxFudge/time.Second))
	switch {
	case max(skew, -skew) > fudge:
		return BadTime, nil
	case r.MACSize < size:
		return BadTruncation, nil
	}
	return OK, nil
}
