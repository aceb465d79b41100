// Package network sets up the networks of machines that run on this host. Each network is a Linux bridge that has the gateway address.
// A caching apt proxy and an NTP server listen on that address.
//
// Each provider has one nftables table, which is replaced in one transaction. Outbound traffic is masqueraded. Traffic between two of a
// cluster's networks on this host is forwarded without NAT if at least one of the two is routed (see [Network]). From elsewhere,
// machines receive only connections made by the host itself and replies to their own connections.
//
// Machines need a few host-wide sysctls raised, such as IP forwarding. These stay raised while any provider on the host uses them, and
// the last provider to release them restores the original values.
package network

//test:run alone
