package firewall

import "net/netip"

// loaded is the state of our table in the kernel.
type loaded struct {
	// fingerprint is a hash of everything except the elements of member sets.
	fingerprint string
	// members are the elements of those sets, sorted.
	members map[string][]netip.Addr
}

// Counter is how much a rule matched since our table was loaded.
type Counter struct {
	// Name is in-RULE, out-RULE or drop-RULE for a manifest's rule. Traffic that no rule allows counts as in-refused or out-refused.
	Name           string
	Packets, Bytes uint64
}
