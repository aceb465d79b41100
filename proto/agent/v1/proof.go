package agentv1

import "strings"

// Assumption returns the name as users see it and as [Proof.Assumption] has it, such as dns.forward.
func (n Proof_Name) Assumption() string {
	return strings.ToLower(strings.ReplaceAll(n.String(), "_", "."))
}
