package plan

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/lasting"
)

// describeUserRevocation adds to the plan the side effects of deleting the user c.Name or reducing that user's permissions. Unused join
// tokens (credentials for joining the cluster) that the user has obtained and that the change revokes are listed as losses. Access that
// outlasts the change, which package lasting finds, is listed as warnings.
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
