// Package alpn lets several servers share a TLS port. The port's owner completes the handshake and puts the connection in the [Queue]
// of the negotiated protocol (RFC 7301).
package alpn
