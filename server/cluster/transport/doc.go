// Package transport implements communication between a cluster's servers on port 7445, alongside Raft.
//
// One port carries two protocols, selected by ALPN (RFC 7301) after a mutual TLS handshake: Raft's own stream and gRPC. [Listener]
// accepts and splits, [Conns] dials, [Service] answers MemberService. Who may connect and how a peer is recognised is determined by the
// TLS configurations that the owner passes in: they must demand and verify a certificate of a server of this cluster and, when
// dialling, of the intended member.
package transport

//test:run race
