// Package static is the provider for existing machines: bare metal, another tool's, a person's own. It launches and deletes nothing; a
// person runs one line on the machine (`provisionr machine adopt`), and its agent joins as any other.
//
// The machine records are the source of truth, since there is no API to query:
//
//   - A machine exists from the commit of its launch request until its record is terminating: then its agent is refused, by
//     the servers, for ever. What runs on the machine stays as it is: Provisionr lets go of it.
//   - An instance is Starting until its agent has had a session, and Running from then on. Its actual state cannot be observed: a
//     silent agent is judged by the pool's safety.silentAfter alone.
//   - A launch never fails for a machine that is to exist, and it is over when it returns: nothing settles.
//
// It cannot produce duplicates, orphans, throttling, quota or capacity errors, notices, firewall groups or consoles, so the
// conformance cases about these have no meaning here; see docs/providers.md.
package static
