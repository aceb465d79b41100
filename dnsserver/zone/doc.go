// Package zone builds immutable DNS zones from records and answers wire-format queries from them.
//
// A [Zone] is built from a [Config], or derived from another by [Zone.With] at a cost proportional to the changes. A [Set] holds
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
//   - Every answer is authoritative, never recursive (AA=1, RA=0), and repeats the question as it was asked, so the
//     spelling of a name in mixed case comes back unchanged.
//   - A name without data is NXDOMAIN only if nothing lies below it; else it is NODATA. Both carry the SOA (RFC 2308).
//   - A name has at most one PTR: [Build] and [Zone.With] refuse the second. Wildcards and delegations are refused too.
//   - A zone derived by [Zone.With] is equivalent to one built from the resulting records.
//   - Where a name has several addresses, their order is rotated by the query's id, so that clients which take the first
//     spread out; the set itself depends on nothing but the zone.
//   - An answer never exceeds its size limit. The requested records are either complete or omitted with TC set (RFC 2181 section
//     9); additional records are omitted without TC.
//   - Signatures are included only on request. This package does not create them.
//
// The package does no I/O.
package zone
