package plan

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/lasting"
)

// describeUserRevocation describes the side effects of deleting a user or reducing the user's permissions. It lists the unused join tokens
// that are revoked, and warns about access that remains valid afterwards.
func (r *Plan) describeUserRevocation(c *provisionrv1.Change) {
	remaining := r.After.UnusedJoinTokens(r.Now)
	for _, token := range r.Before.UnusedJoinTokens(r.Now) {
		same := func(other *provisionrv1.UnusedJoinToken) bool { return other.Id == token.Id }
		if slices.Contains(token.Holders, c.Name) && !slices.ContainsFunc(remaining, same) {
			c.Losses = append(c.Losses, "join token "+token.Id+" is revoked")
		}
	}
	c.Warnings = append(c.Warnings, lasting.Summary(r.After, c.Name, r.Now)...)
}
