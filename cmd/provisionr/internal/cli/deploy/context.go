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

// owns reports whether a context leads to the cluster of the hosts.
func (hs hosts) owns(c *contexts.Context) bool {
	if c.Cluster != "" {
		return c.Cluster == hs.cluster()
	}
	// What cannot be read matches nothing.
	ca, _ := c.ReadCA()
	trusted, _ := pki.ParseCerts(ca)
	return slices.ContainsFunc(hs, func(h *host) bool {
		roots, _ := pki.ParseCerts([]byte(h.roots))
		return slices.ContainsFunc(roots, func(root *x509.Certificate) bool { return slices.ContainsFunc(trusted, root.Equal) })
	})
}

// checkContext protects the context of another cluster of this name. It also catches a list in which all hosts were replaced at once.
func (d *deployment) checkContext() error {
	_, file, err := session.LoadContexts()
	if err != nil {
		return err
	}
	if c := file.Find(d.name); c != nil && !d.hosts.owns(c) {
		return errs.New(errs.Conflict, "your context %s leads to a cluster at %s, and no listed host belongs to it", d.name, strings.Join(c.Servers, ", ")).
			WithHint("to move a cluster, keep one of its servers in the list until the new ones have joined; "+
				"for a new cluster, choose another name or run `provisionr context delete %s`", d.name)
	}
	return nil
}

// credentialsDir is beside the context file at path.
func (d *deployment) credentialsDir(path string) string {
	return filepath.Join(filepath.Dir(path), d.name+"-"+d.hosts.cluster())
}

// saveContext makes the cluster the current context. Credentials that work are kept.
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
	c.Cluster, c.CA, c.CAFile, c.Servers = d.hosts.cluster(), d.hosts[0].roots+"\n", "", nil
	for _, h := range d.hosts {
		c.Servers = append(c.Servers, h.api())
	}
	if !known || d.connect(ctx, c) != nil {
		if err := d.issue(ctx, c, d.credentialsDir(path)); err != nil {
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

func (d *deployment) issue(ctx context.Context, c *contexts.Context, dir string) error {
	h := d.hosts[0]
	out, err := h.shell.run(ctx, "credentials", h.program, h.ownAPI())
	if err != nil {
		return err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	certificate, key, _ := strings.Cut(out, "\x00")
	c.Certificate, c.Key, c.Token, c.TokenFile = filepath.Join(dir, "admin.pem"), filepath.Join(dir, "admin.key"), "", ""
	d.say("your certificate and key as the user admin are in %s", dir)
	return errors.Join(os.MkdirAll(dir, 0o700), pki.WriteFile(c.Certificate, []byte(certificate)), pki.WriteFile(c.Key, []byte(key)))
}

// connect tries a context, and gives it tunnels if it needs them.
func (d *deployment) connect(ctx context.Context, c *contexts.Context) error {
	c.Tunnels = nil
	if err := try(ctx, c, directTimeout); !errs.Is(err, errs.Unavailable) && !errs.Is(err, errs.Timeout) {
		return err
	}
	c.Tunnels = &contexts.Tunnels{Hosts: map[string]string{}, Config: d.sshConfig}
	for _, h := range d.hosts {
		c.Tunnels.Hosts[h.api()] = h.destination
	}
	return try(ctx, c, tunnelTimeout)
}

func try(ctx context.Context, c *contexts.Context, timeout time.Duration) error {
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
	if c == nil || !d.hosts.owns(c) {
		return nil
	}
	return errors.Join(os.RemoveAll(d.credentialsDir(path)), contexts.Remove(path, d.name))
}
