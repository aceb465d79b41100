// Package zone builds immutable DNS zones from records and answers wire-format queries from them.
//
// A [Zone] is built from a [Config], or derived from another by [Zone.With] at a cost proportional to the changes. A [Set] contains
// the zones that one server serves. Both are immutable, lock-free and safe for concurrent use. [Parse] and [Set.Answer] do not
// allocate.
//
// Names are hashed into shards. A shard is one pointer-free block with about a dozen names and their pre-encoded answers. A lookup
// therefore touches two or three memory locations in a zone of any size, the garbage collector sees one object per shard, and
// versions of a zone share unchanged shards. Presigned zones also keep their names in canonical order, in a copy-on-write
// B-tree.
//
// Invariants:
//
//   - Every answer is authoritative and never recursive (AA=1, RA=0). It repeats the question with its original letter case.
//   - A name without records is NXDOMAIN only if there are no names below it, and NODATA otherwise. Both carry the SOA (RFC 2308).
//   - A name has at most one PTR: [Build] and [Zone.With] refuse the second. Wildcards and delegations are refused too.
//   - A zone derived by [Zone.With] is equivalent to one built from the resulting records.
//   - If a name has several addresses, their order is rotated by the query ID, to balance clients that use the first address. The set
//     of addresses depends only on the zone.
//   - An answer never exceeds its size limit. The requested records are either complete or omitted with TC set (RFC 2181 section
//     9); additional records are omitted without TC.
//   - Signatures are included only on request. This package does not create them.
//
// The package does no I/O.
package zone
