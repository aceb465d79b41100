// Package dnssec signs zones with ECDSA P-256 and SHA-256 (RFC 4033 to 4035, RFC 6605), in one of two ways.
//
// A [Signer] signs a zone before it is served or transferred: it adds RRSIG records and the NSEC chain to the zone's changes. An
// [Online] signs answers at query time and uses compact denial of existence (RFC 9824), which prevents zone walking.
//
// Invariants:
//
//   - Signatures are deterministic (RFC 6979), and a [Signer] reads no clock. The same zone, keys and signing time produce the same
//     octets on every server, whether changes are signed one by one or together.
//   - A change re-signs only the changed names and their neighbours in the chain. The whole zone is re-signed only when the keys
//     change or the signing time leaves the window in which the zone was signed.
//   - A signature's validity period depends only on the owner name and the signing time. Renewal is staggered: each [Tick] replaces
//     a small, equal share of all signatures, and always those of the SOA and the keys.
//   - Every key of a zone is in its DNSKEY set and signs that set; only the active key signs ordinary records. A resolver with a DS
//     record for any one key therefore trusts them all. See [Key] and [Timing] for rollovers.
//   - CDS and CDNSKEY records (RFC 7344, RFC 8078) ask the parent for the DS records of all keys but retired ones. Every key
//     signs them, as it does the DNSKEY set.
//   - Private keys never appear in errors, logs or formatted strings.
//
// Zones here have no delegations, no wildcards and no names with escapes.
package dnssec
