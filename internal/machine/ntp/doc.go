// Package ntp implements an SNTP client and responder (RFC 5905 section 14, RFC 4330), using only the standard library.
//
// It measures clock offsets and never sets a clock. A query takes one sample, whose error is at most half the round-trip
// time. As RFC 5905 requires, the client accepts only a response that echoes its transmit timestamp, comes from a
// synchronised server and is not a kiss-o'-death packet.
package ntp
