package dnsserver

import (
	"encoding/binary"
	"net/netip"

	"github.com/dchest/siphash"
)

// Lengths of the two parts of a DNS cookie in bytes (RFC 7873 section 4, RFC 9018 section 4).
const (
	clientCookieLen = 8
	serverCookieLen = 16
)

// Ages of a server cookie in seconds (RFC 9018 section 4.3).
const (
	cookieMaxAge       = 3600
	cookieRenewAge     = 1800
	cookieMaxClockSkew = 300
)

const cookieVersion = 1

// cookieSecrets are the keys for DNS server cookies, with which a client proves that its source address is not spoofed. The first key signs
// new cookies, and both keys verify. A zero key is unset.
//
// A cookie option contains the client cookie (8 bytes), version (1), reserved bytes (3), timestamp (4) and hash (8).
type cookieSecrets [2][16]byte

// check reports whether a cookie option has a valid server cookie for the client's address. fresh means that it needs no renewal.
func (s *cookieSecrets) check(cookie []byte, client netip.Addr, now uint32) (valid, fresh bool) {
	if len(cookie) != clientCookieLen+serverCookieLen || cookie[clientCookieLen] != cookieVersion {
		return false, false
	}
	// The timestamp wraps around, so it is compared with serial number arithmetic (RFC 1982).
	age := int32(now - binary.BigEndian.Uint32(cookie[clientCookieLen+4:]))
	if age > cookieMaxAge || age < -cookieMaxClockSkew {
		return false, false
	}
	sum := binary.LittleEndian.Uint64(cookie[clientCookieLen+8:])
	for i := range s {
		if s[i] != ([16]byte{}) && cookieSum(&s[i], cookie[:clientCookieLen+8], client) == sum {
			return true, i == 0 && age <= cookieRenewAge
		}
	}
	return false, false
}

// appendCookie appends the value of a cookie option: the client's cookie and a new server cookie.
func (s *cookieSecrets) appendCookie(dst, cookie []byte, client netip.Addr, now uint32) []byte {
	start := len(dst)
	dst = append(append(dst, cookie[:clientCookieLen]...), cookieVersion, 0, 0, 0)
	dst = binary.BigEndian.AppendUint32(dst, now)
	return binary.LittleEndian.AppendUint64(dst, cookieSum(&s[0], dst[start:], client))
}

// cookieSum is the hash of RFC 9018 section 4.4: head is the client's cookie, version, reserved octets and time.
func cookieSum(key *[16]byte, head []byte, client netip.Addr) uint64 {
	data := append(append(make([]byte, 0, clientCookieLen+8+16), head...), client.AsSlice()...)
	return siphash.Hash(binary.LittleEndian.Uint64(key[:]), binary.LittleEndian.Uint64(key[8:]), data)
}
