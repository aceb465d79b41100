// Package proofsum computes the digest by which an agent sees that the servers have its proofs.
package proofsum

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Of returns a SHA-256 of proofs, whatever their order. It is nil if one has a failure's details, which servers do not store verbatim.
func Of(proofs []*agentv1.Proof) []byte {
	lines := make([]string, len(proofs))
	for i, p := range proofs {
		if p.Failure != nil {
			return nil
		}
		texts := []string{p.Machine, p.Assumption, p.Expected, p.Found, p.Remedy}
		lines[i] = fmt.Sprintf("%q %d %t %t", texts, p.State, p.Holds != nil, p.GetHolds())
	}
	slices.Sort(lines)
	sum := sha256.Sum256([]byte(strings.Join(lines, "\n")))
	return sum[:]
}
