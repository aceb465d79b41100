package deploy

import (
	"context"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/api/contexts"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// How long a server has to answer the workstation.
const (
	directTimeout = 5 * time.Second
	tunnelTimeout = time.Minute
)

// matchContext reports whether the CLI context c is for the cluster on these hosts. It compares cluster IDs, or CA certificates if c
// has no ID.
func (hs hosts) matchContext(c *contexts.Context) bool {
	if c.Cluster != "" {
		return c.Cluster == hs.clusterID()
	}
	// Errors are ignored, because an unreadable certificate simply does not match.
	ca, _ := c.ReadCA()
	trusted, _ := pki.ParseCerts(ca)
	return slices.ContainsFunc(hs, func(h *host) bool {
		roots, _ := pki.ParseCerts([]byte(h.roots))
		return slices.ContainsFunc(roots, func(root *x509.Certificate) bool { return slices.ContainsFunc(trusted, root.Equal) })
	})
}

// checkContext returns an error if the user has a context with this cluster's name that belongs to another cluster, so that the context
// is not overwritten. This also catches a cluster file in which all hosts were replaced at once.
func (d *deployment) checkContext() error {
	_, file, err := session.LoadContexts()
	if err != nil {
		return err
	}
	if c := file.Find(d.name); c != nil && !d.hosts.matchContext(c) {
		return errs.New(errs.Conflict, "your context %s leads to a cluster at %s, and no listed host belongs to it", d.name, strings.Join(c.Servers, ", ")).
			WithHint("to move a cluster, keep one of its servers in the list until the new ones have joined; "+
				"for a new cluster, choose another name or run `provisionr context delete %s`", d.name)
	}
	return nil
}

// credentialsDir returns the directory for the admin's certificate and key, next to the context file at path.
func (d *deployment) credentialsDir(path string) string {
	return filepath.Join(filepath.Dir(path), d.name+"-"+d.hosts.clusterID())
}

// saveContext writes a CLI context for the cluster and makes it the current context. It issues new credentials only if the context has
// none that work.
func (d *deployment) saveContext(ctx context.Context) error {
	path, file, err := session.LoadContexts()
	if err != nil {
		return err
	}
	c := file.Find(d.name)
	known := c != nil
	if !known {
		c = &contexts.Context{Name: d.name}
	}
	c.Cluster = d.hosts.clusterID()
	c.CA, c.CAFile = d.hosts[0].roots+"\n", ""
	c.Servers = nil
	for _, h := range d.hosts {
		c.Servers = append(c.Servers, h.api())
	}
	if !known || d.connect(ctx, c) != nil {
		if err := d.issueAdminCredentials(ctx, c, d.credentialsDir(path)); err != nil {
			return err
		}
		if err := d.connect(ctx, c); err != nil {
			return errs.New(errs.Unavailable, "the cluster runs, but %w", err).
				WithHint("open the API's port to this computer, or allow TCP forwarding in the hosts' sshd, and repeat the command")
		}
	}
	if c.Tunnels != nil {
		d.say("this computer does not reach %s directly, so commands go through ssh", c.Servers[0])
	}
	return contexts.Set(path, *c, true)
}

// issueAdminCredentials obtains a certificate and key for the user admin from the first host, saves them in dir, and makes c use them.
func (d *deployment) issueAdminCredentials(ctx context.Context, c *contexts.Context, dir string) error {
	h := d.hosts[0]
	out, err := h.shell.run(ctx, "credentials", h.program, h.ownAPI())
	if err != nil {
		return err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	certificate, key, _ := strings.Cut(out, "\x00")
	c.Certificate, c.Key = filepath.Join(dir, "admin.pem"), filepath.Join(dir, "admin.key")
	c.Token, c.TokenFile = "", ""
	d.say("your certificate and key as the user admin are in %s", dir)
	return errors.Join(os.MkdirAll(dir, 0o700), pki.WriteFile(c.Certificate, []byte(certificate)), pki.WriteFile(c.Key, []byte(key)))
}

// connect checks that c can call the API. If the servers are not directly reachable, it adds SSH tunnels to c and tries again.
func (d *deployment) connect(ctx context.Context, c *contexts.Context) error {
	c.Tunnels = nil
	if err := pingCluster(ctx, c, directTimeout); !errs.Is(err, errs.Unavailable) && !errs.Is(err, errs.Timeout) {
		return err
	}
	c.Tunnels = &contexts.Tunnels{Hosts: map[string]string{}, Config: d.sshConfig}
	for _, h := range d.hosts {
		c.Tunnels.Hosts[h.api()] = h.destination
	}
	return pingCluster(ctx, c, tunnelTimeout)
}

func pingCluster(ctx context.Context, c *contexts.Context, timeout time.Duration) error {
	client, err := session.Dial(c, contexts.Learned{})
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err = client.Cluster.GetCluster(ctx, &provisionrv1.GetClusterRequest{})
	return client.Explain(err)
}

func (d *deployment) removeContext() error {
	path, file, err := session.LoadContexts()
	if err != nil {
		return err
	}
	c := file.Find(d.name)
	if c == nil || !d.hosts.matchContext(c) {
		return nil
	}
	return errors.Join(os.RemoveAll(d.credentialsDir(path)), contexts.Remove(path, d.name))
}
