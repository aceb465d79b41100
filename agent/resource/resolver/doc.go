// Package resolver routes queries for the cluster's forward and reverse zones to the agent's stub, a DNS server on loopback. All other names
// go to the machine's original name servers.
//
// Port 53 of the stub's address belongs to a systemd socket, which opens before any service starts. The relay behind it is a process of its
// own, so names do not depend on a running agent. If another DNS server needs that port, the resource fails and leaves the machine's
// resolver as it is.
//
// The mechanism depends on what manages /etc/resolv.conf:
//
//   - systemd-resolved: a drop-in routes the zones to the stub. If resolv.conf links to resolved's upstream list, which
//     bypasses routing, it is relinked to resolved's own stub. Resolved also sends names without a route to the stub,
//     so zones come and go without a restart. Only a new zone that the machine uses causes one, in the machine's turn.
//     The stub replaces other servers of resolved's global list, and forwards to them.
//   - resolvconf (Debian's or openresolv): the stub is added first in the administrator's part of the configuration.
//   - NetworkManager: it is configured to leave resolv.conf alone, which becomes a regular file.
//   - Anything else: resolv.conf becomes a regular file that names the stub.
//
// The original name servers are saved in [UpstreamsPath], one address per line, and the stub forwards to them. An empty
// list never overwrites a saved one, and the stub is never its own upstream.
package resolver
