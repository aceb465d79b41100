// Package static is the provider for existing machines: bare metal, or machines created by hand or by another tool. It launches and
// deletes nothing; a user runs one line on the machine (`provisionr machine adopt`), and its agent joins like any other.
//
// The machine records are the source of truth, since there is no API to query:
//
//   - A machine exists from the commit of its launch request until its record is terminating. From then on the servers reject its
//     agent. The software on the machine is left as it is.
//   - An instance is Starting until its agent has had a session, and Running from then on. Its actual state cannot be observed: a
//     silent agent is judged by the pool's safety.silentAfter alone.
//   - A launch always succeeds for a machine with a live record, and needs no settle window.
//
// It cannot produce duplicates, orphans, throttling, quota or capacity errors, notices, firewall groups or consoles, so the
// conformance cases about these have no meaning here; see docs/contributing/providers.md.
package static
