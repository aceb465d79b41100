// Package transfer serves zones to secondary servers: full transfers (AXFR, RFC 5936), incremental transfers (IXFR, RFC 1995) and
// change notifications (NOTIFY, RFC 1996).
//
// A transfer is refused unless it is signed with a TSIG key of its zone (RFC 8945, [tsig]). Zones that are signed online are never
// transferred, because the secondary could not sign its answers.
//
// Invariants:
//
//   - A transfer sends the single version of the zone that was being served when it began.
//   - Differences are between published versions: [Server.Delta] is called for each version before it is served. If they do not
//     reach back far enough, or are larger than the zone, the whole zone is sent instead.
//   - A zone without keys costs nothing: no differences are kept.
//   - The size of each zone's journal and the number of concurrent transfers are bounded. Each zone and secondary has at most one
//     NOTIFY in flight and one queued, which covers all changes in between.
package transfer
