package access

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// newLeftovers returns the command `user leftovers`, for offboarding. A leftover is something that still grants access after a user is
// removed, such as a token that the user created for someone else, or a secret that the user knows.
func newLeftovers(o *session.Options) *cobra.Command {
	var f render.Output
	cmd := &cobra.Command{
		Use:   "leftovers USER",
		Short: "List what stays in force when a user leaves",
		Long: `List what a user has made or learned that does not end with the user's access, such as tokens for
other users, VPN devices and secrets, and how to end each. It also works for a deleted user.`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: object.CompleteNames(o, "users"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			r, err := c.Access.ListLeftovers(ctx, &provisionrv1.ListLeftoversRequest{User: args[0]})
			if err != nil {
				return err
			}
			v := render.View{Kind: "leftover", Wide: 3, Header: []string{"WHAT", "AGE", "REMEDY"},
				Row: render.RowOf(func(l *provisionrv1.Leftover) []any { return []any{l.Description, render.Age(l.Time), l.Remedy} })}
			return render.List(o.Streams, f, v, r.Leftovers)
		}),
	}
	f.Register(cmd, "table", "json", "yaml")
	return cmd
}
