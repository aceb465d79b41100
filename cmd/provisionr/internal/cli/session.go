package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/errs"
)

func newLogout(o *options) *cobra.Command {
	return &cobra.Command{
		Use:   "logout",
		Short: "End the session that login created",
		Args:  cobra.NoArgs,
		RunE: o.run(func(ctx context.Context, c *client, _ []string) error {
			// An unauthenticated session has ended already.
			if _, err := c.Access.EndSession(ctx, &provisionrv1.EndSessionRequest{}); err != nil && !errs.Is(errs.FromRPC(err), errs.Unauthenticated) {
				return err
			}
			fmt.Fprintf(o.streams.Out, "signed out of context %s\n", c.context.Name)
			return nil
		}),
	}
}

func newWhoami(o *options) *cobra.Command {
	var f output
	cmd := &cobra.Command{
		Use:   "whoami",
		Short: "Show your user, roles and credential",
		Args:  cobra.NoArgs,
		RunE: o.run(func(ctx context.Context, c *client, _ []string) error {
			r, err := c.Access.GetSession(ctx, &provisionrv1.GetSessionRequest{})
			if err != nil {
				return err
			}
			v := view{kind: "session", wide: 5, items: []proto.Message{r}, single: true,
				header: []string{"USER", "PERSON", "ROLE", "CREDENTIAL", "EXPIRES"},
				row: rowOf(func(r *provisionrv1.GetSessionResponse) []any {
					return []any{r.GetCaller().GetName(), orDash(r.GetPerson()), rolesText(r.GetCaller().GetRole(), r.GetGrants()),
						r.GetCredential(), r.GetExpires().AsTime().Local().Format(time.DateTime)}
				})}
			return v.print(o.streams, f)
		}),
	}
	f.register(cmd, "table", "json", "yaml")
	return cmd
}

// rolesText writes a cluster-wide role and grants as "viewer,web=operator".
func rolesText(role provisionrv1.Role, grants []*provisionrv1.Grant) string {
	var parts []string
	if role != provisionrv1.Role_ROLE_UNSPECIFIED {
		parts = append(parts, enumText(role))
	}
	for _, g := range grants {
		parts = append(parts, g.GetPool()+"="+enumText(g.GetRole()))
	}
	return orDash(strings.Join(parts, ","))
}

func tokenRolesText(t *provisionrv1.Token) string {
	role, grants := t.GetRole(), []*provisionrv1.Grant(nil)
	for _, pool := range t.GetPools() {
		role, grants = provisionrv1.Role_ROLE_UNSPECIFIED, append(grants, &provisionrv1.Grant{Pool: pool, Role: t.GetRole()})
	}
	return rolesText(role, grants)
}

// userText adds the person who acts as a user, if there is one.
func userText(user, person string) string {
	if person == "" {
		return orDash(user)
	}
	return user + "/" + person
}
