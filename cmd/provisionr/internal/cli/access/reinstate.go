package access

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/api/contexts"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// reinstatedTTL is the lifetime of the certificate that Reinstate issues.
const reinstatedTTL = 90 * 24 * time.Hour

// Reinstate uses the credentials in by to make user an administrator, writes a new certificate to dir, and makes it the current
// context. With ownConfig it also updates the context file in dir, with relative paths so that dir can be copied.
func Reinstate(ctx context.Context, s render.Streams, by contexts.Context, user, dir string, ownConfig bool) (err error) {
	c, err := session.Dial(&by, contexts.Learned{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(c.Explain(err), c.Close()) }()
	cluster, err := c.Cluster.GetCluster(ctx, &provisionrv1.GetClusterRequest{})
	if err != nil {
		return err
	}
	if err := ensureAdmin(ctx, c, user); err != nil {
		return err
	}
	name := cluster.GetCluster().GetName()
	if err := runIssue(ctx, c, s, issueFlags{dir: dir, context: name, current: true, ttl: reinstatedTTL}, user); err != nil {
		return err
	}
	if ownConfig {
		own := contexts.Context{Name: name, Servers: by.Servers, Cluster: by.Cluster, CAFile: "ca.pem", Certificate: user + ".pem", Key: user + ".key"}
		if err := contexts.Set(filepath.Join(dir, "config.yaml"), own, true); err != nil {
			return err
		}
	}
	fmt.Fprintf(s.Out, "%s is an administrator; %s is the current context, and %s holds its files\n", user, name, filepath.Clean(dir))
	return nil
}

// ensureAdmin leaves an active administrator unchanged. Any other user gets a new spec, so that the people in its spec.oidc are not
// promoted with it.
func ensureAdmin(ctx context.Context, c *session.Client, user string) error {
	list, err := c.Access.ListUsers(ctx, &provisionrv1.ListUsersRequest{})
	if err != nil {
		return err
	}
	for _, u := range list.GetUsers() {
		if u.GetMetadata().GetName() == user && u.GetSpec().GetRole() == provisionrv1.Role_ROLE_ADMIN && !u.GetSpec().GetDisabled() {
			return nil
		}
	}
	_, err = c.Manifests.Apply(ctx, &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{{Kind: &provisionrv1.Object_User{User: &provisionrv1.User{
		ApiVersion: "provisionr/v1", Kind: "User", Metadata: &provisionrv1.Metadata{Name: user},
		Spec: &provisionrv1.UserSpec{Role: provisionrv1.Role_ROLE_ADMIN},
	}}}}})
	return err
}
