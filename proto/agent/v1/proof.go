package agentv1

import "strings"

// NeedsOthers reports whether a machine's proof of an assumption takes the help of hosts that may not exist: a client that its firewall
// admits, or a name server outside the cluster. It is not held against the machine if such a proof is unprovable.
func NeedsOthers(assumption string) bool {
	return assumption == "peer.ports" || assumption == "resolver"
}

// Assumption returns the name of the assumption that a proof checks, in the form that users see and that [Proof.Assumption] uses. For
// example, DNS_FORWARD becomes "dns.forward".
func (n Proof_Name) Assumption() string {
	return strings.ToLower(strings.ReplaceAll(n.String(), "_", "."))
}
