// Package wire has helpers for the DNS wire format. It converts between raw bytes, which the other dnsserver packages use, and the
// types of github.com/miekg/dns. It also locates the records in a message without decoding them.
//
// Record data passes through miekg/dns uninterpreted, so exactly the bytes stored in a zone are signed and transferred. Walking a
// message takes linear time, because compression pointers are not followed.
package wire
