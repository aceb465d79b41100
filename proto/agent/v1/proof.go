package agentv1

import "strings"

// Assumption returns the name of the assumption that a proof checks, in the form that users see and that [Proof.Assumption] uses. For
// example, DNS_FORWARD becomes "dns.forward".
func (n Proof_Name) Assumption() string {
	return strings.ToLower(strings.ReplaceAll(n.String(), "_", "."))
}
