// Package proofsum computes a digest of proofs, the results of an agent's checks of its machine. An agent compares digests to find out
// whether the servers already have its current proofs.
package proofsum

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Of returns a SHA-256 of proofs that does not depend on their order. It returns nil if any proof has failure details, because servers
// do not store those verbatim.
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
