// Package hosts manages the host name and /etc/hosts.
//
// The fully qualified name maps to the machine's real address, never to loopback: Debian's 127.0.1.1 line hides DNS faults
// and makes servers listen where peers cannot reach them. All other names in /etc/hosts are preserved below a marker, including
// aliases of the machine's own address and lines that repeat the agent's.
//
// With keepHostname, the host name and its lines stay, and only the fully qualified name of the slot is added.
package hosts
