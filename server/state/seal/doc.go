// Package seal encrypts the cluster's secrets so that only its servers (members) can read them.
//
// Secrets in the state (signing keys, the key of join tokens) are encrypted with the cluster's data key, AES-256-GCM
// with a random nonce. The data key itself is in the state once per member, wrapped by HPKE (RFC 9180, base mode,
// DHKEM X25519 with HKDF-SHA256, AES-256-GCM) for that member's sealing key, which never leaves the member's disk.
// So a snapshot, a log or a backup of the state is of no use without one member's sealing key.
//
// The wrapped value is a [Ring]: the newest data key, which encrypts, and while a rotation is not complete also the earlier keys, which
// still decrypt. A rotation is thus safe to interrupt between any two of its commands.
//
// A snapshot contains the data key in use when it was taken, wrapped for the members at that time. After a restore, one of them wraps
// the key for the other members, or rotates it if any of its holders is no longer a member.
//
// Invariants:
//   - Every ciphertext names the version of its data key and is bound to its purpose: it cannot be moved to another place in the state.
//   - Errors and String methods never show key material.
package seal
