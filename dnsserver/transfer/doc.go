// Package transfer serves zones to secondary servers: full transfers (AXFR, RFC 5936), incremental transfers (IXFR, RFC 1995) and
// change notifications (NOTIFY, RFC 1996).
//
// A transfer is refused unless it is signed with a TSIG key of its zone (RFC 8945, [tsig]). Zones that are signed online are never
// transferred, because the secondary could not sign its answers.
//
// Invariants:
//
//   - A transfer sends the single version of the zone that was being served when it began.
//   - Incremental transfers come from a journal of the differences between consecutive versions. The caller must call [Server.Delta]
//     for each version before serving it. If the journal does not reach back far enough, or the differences are larger than the zone,
//     the whole zone is sent instead.
//   - A zone without TSIG keys has no journal, so it uses no extra memory.
//   - The size of each zone's journal and the number of concurrent transfers are bounded. Each zone and secondary has at most one
//     NOTIFY in flight and one queued, which covers all changes in between.
package transfer

//test:run race
