// Package pki provides the certificate code shared by servers and clients: keys, CSRs, identities, TLS and files.
//
// Every party has one ECDSA P-256 key and one certificate whose only meaningful name is a URI,
// spiffe://CLUSTER/KIND/NAME (SPIFFE ID specification, section 2): see [ID]. Host names and addresses in a server's
// certificate serve browsers and curl; Provisionr's own clients check the URI instead, so that addresses may change.
//
// Invariants:
//   - TLS 1.3 only, without lists of ciphers or curves.
//   - A TLS configuration does not store certificates or roots: it gets them from callbacks at each handshake, so that rotation
//     needs no restart, and it verifies resumed sessions as it verifies new ones.
//   - A private key never leaves this package's files except in a *ecdsa.PrivateKey; errors and String methods never show one.
//   - Files are written atomically (temporary file, fsync, rename) and are readable by their owner only.
//
// Certificates are back-dated by [Backdate] to tolerate clock skew.
package pki
