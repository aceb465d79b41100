// Package tsig signs and verifies wire-format DNS messages with shared keys (RFC 8945).
//
// A server calls [Verify] on a query and gets a [Session] with the result. It passes every response message through [Session.Sign],
// which chains the MACs of a transfer. A client signs its query with [Begin] and checks responses with [Session.Accept].
//
// What is accepted:
//
//   - Full-length HMAC with SHA-256, SHA-384 or SHA-512. A truncated MAC gets BADTRUNC even if it is correct.
//   - Messages no older than their fudge value, capped at [MaxFudge]. Replays within that window are accepted, because transfers
//     and queries change nothing.
//
// Checks run in the order format, key, MAC, time, MAC length (RFC 8945 section 5.2), so a sender without the key never gets a time
// error. MACs are compared in constant time. The package does no I/O and reads no clock.
package tsig
