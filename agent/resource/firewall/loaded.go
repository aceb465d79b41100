package firewall

import "net/netip"

// loaded is the state of the agent's nftables table as read from the kernel.
type loaded struct {
	// fingerprint is a hash of the table without the elements of its member sets, which contain the addresses of machines.
	fingerprint string
	// members maps the name of each member set to its sorted addresses.
	members map[string][]netip.Addr
}

// Counter is the traffic that a rule has matched since the table was loaded.
type Counter struct {
	// Name is in-RULE, out-RULE or drop-RULE for a manifest's rule. Traffic that no rule allows counts as in-refused or out-refused.
	Name           string
	Packets, Bytes uint64
}
