package sshd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/principal"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	sshDir          = "/etc/ssh"
	authoritiesPath = sshDir + "/provisionr_authorities.pub"
	principalsDir   = sshDir + "/provisionr_principals"
	issuedPath      = conffile.StateDir + "/ssh-certificates.json"
	// maxKeys bounds the host keys that are certified: one of each type is usual.
	maxKeys = 8
	maxKey  = 64 << 10
)

// hostKey is a public key of sshd.
type hostKey struct {
	// name is the file name without .pub, such as ssh_host_ed25519_key; line is the type and key.
	name, line string
}

func (k hostKey) certPath() string { return sshDir + "/" + k.name + "-cert.pub" }

// hostKeys returns the host keys sorted by name, except obsolete DSA keys.
func hostKeys(h *host.Host) ([]hostKey, error) {
	files, err := conffile.List(h, sshDir, "ssh_host_*_key.pub")
	if err != nil {
		return nil, err
	}
	var keys []hostKey
	for _, file := range files {
		b, err := conffile.Read(h, sshDir+"/"+file, maxKey)
		if err != nil {
			return nil, err
		}
		f := strings.Fields(string(b))
		if len(f) < 2 {
			continue
		}
		supported := f[0] == "ssh-ed25519" || f[0] == "ssh-rsa" || strings.HasPrefix(f[0], "ecdsa-sha2-")
		if supported && len(keys) < maxKeys {
			keys = append(keys, hostKey{strings.TrimSuffix(file, ".pub"), f[0] + " " + f[1]})
		}
	}
	return keys, nil
}

// issued is the stored copy of the host certificates.
type issued struct {
	// Subject holds the machine's names and the authorities at the time of issue.
	Subject string    `json:"subject"`
	RenewAt time.Time `json:"renew_at"`
	// Certs maps a key's line to its certificate's line.
	Certs map[string]string `json:"certs"`
}

// certificates is the resource that manages sshd's host certificates, its trusted user authorities, and each account's authorized
// principals.
type certificates struct {
	host        *host.Host
	enabled     bool
	certifier   desired.HostCertifier
	authorities []string
	users       []*agentv1.User
	subject     string
}

func newCertificates(s *desired.State, h *host.Host) *certificates {
	m := s.Machine
	return &certificates{
		host: h, enabled: s.Pool.GetSsh().GetCertificates(), certifier: s.HostCertifier, authorities: m.GetSshAuthorities(), users: s.Pool.GetUsers(),
		subject: strings.Join(append([]string{m.GetName(), m.GetFqdn(), m.GetAddress()}, m.GetSshAuthorities()...), "\n"),
	}
}

// Name implements converge.Resource.
func (c *certificates) Name() string { return "sshd/certificates" }

// Traits implements converge.Resource. The package makes the host keys.
func (*certificates) Traits() converge.Traits {
	return converge.Traits{After: []string{"package"}, Triggers: resource.OnFiles(authoritiesPath, principalsDir, sshDir)}
}

// due returns the reason to request certificates, or "".
func (c *certificates) due(in *issued, keys []hostKey) string {
	switch {
	// Certificates are turned off, there is no key to certify, or there is nobody to sign one.
	case !c.enabled, len(keys) == 0, c.certifier == nil, len(c.authorities) == 0:
		return ""
	case slices.ContainsFunc(keys, func(k hostKey) bool { return in.Certs[k.line] == "" }):
		return "a host key has no certificate"
	case in.Subject != c.subject:
		return "host certificates have other names or another authority"
	case !time.Now().Before(in.RenewAt):
		return "host certificates are due for renewal"
	}
	return ""
}

// files returns the desired authorities, certificates and principals.
func (c *certificates) files(in *issued, keys []hostKey) (*conffile.Set, error) {
	files := []conffile.File{{Path: authoritiesPath, Content: []byte(strings.Join(c.authorities, "\n") + "\n"), Absent: !c.enabled || len(c.authorities) == 0}}
	for _, k := range keys {
		if cert := in.Certs[k.line]; cert != "" {
			files = append(files, conffile.File{Path: k.certPath(), Content: []byte(cert + "\n"), Absent: !c.enabled})
		}
	}
	osLoginOwnsCAKeys, err := osLoginHasAuthority(c.host)
	if err != nil {
		return nil, err
	}
	listed, access := make(map[string]bool), loadAccess(c.host)
	for _, u := range c.users {
		if c.enabled && !u.Absent {
			listed[u.Name] = true
			lines := principals(u)
			// sshd has only one TrustedUserCAKeys, and OS Login has set it. Trust the cluster's authorities through each account's key
			// file instead.
			if osLoginOwnsCAKeys {
				lines = asAuthorizedKeys(c.authorities, lines)
			}
			files = append(files, access.file(c.host, u.Name, strings.Join(lines, "\n")+"\n"))
		}
	}
	// Certificates must not grant access to accounts that are no longer listed.
	present, err := conffile.List(c.host, principalsDir, "*")
	if err != nil {
		return nil, err
	}
	for _, name := range present {
		if !listed[name] {
			files = append(files, conffile.File{Path: principalsDir + "/" + name, Absent: true})
		}
	}
	return conffile.NewSet(c.host, "sshd-certificates", files...), nil
}

// principals returns the certificate principals that may log in to an account: its name and the permitted roles.
func principals(u *agentv1.User) []string {
	names := []string{u.Name, principal.Admin}
	if !u.Admin {
		names = append(names, principal.Operator)
	}
	return names
}

// Check implements converge.Resource.
func (c *certificates) Check(context.Context) (converge.Change, error) {
	in, keys, err := c.load()
	if err != nil {
		return converge.Change{}, err
	}
	principalsMu.Lock()
	defer principalsMu.Unlock()
	set, err := c.files(in, keys)
	if err != nil {
		return converge.Change{}, err
	}
	text, err := set.Check()
	return converge.Change{Diff: textdiff.Join(c.due(in, keys), text)}, err
}

// load returns the stored certificates and the host keys. If the store is corrupt, certificates are requested again.
func (c *certificates) load() (*issued, []hostKey, error) {
	in := &issued{}
	if err := conffile.LoadJSON(c.host, issuedPath, 1<<20, in); err != nil {
		return nil, nil, err
	}
	keys, err := hostKeys(c.host)
	return in, keys, err
}

// Apply implements converge.Resource. If no server is reachable, it keeps the old certificates and applies the rest.
func (c *certificates) Apply(ctx context.Context) error {
	in, keys, err := c.load()
	if err != nil {
		return err
	}
	var requestErr error
	if c.due(in, keys) != "" {
		fresh, err := c.requestCertificates(ctx, keys)
		if err != nil {
			requestErr = errs.New(errs.KindOf(err), "cannot certify the host keys: %w", err)
		} else {
			in = fresh
		}
	}
	principalsMu.Lock()
	unlock := sync.OnceFunc(principalsMu.Unlock)
	defer unlock()
	set, err := c.files(in, keys)
	if err != nil {
		return errors.Join(requestErr, err)
	}
	err = set.Apply(func() error {
		// The files are written, so the lock is not needed during the reload.
		unlock()
		d, err := daemonOf(ctx, c.host)
		if err != nil || d.service == "" || !d.running {
			// A stopped sshd reads the files when it starts.
			return err
		}
		return d.reload(ctx, c.host, false)
	})
	if requestErr != nil && err == nil {
		return requestErr
	}
	return errors.Join(requestErr, err)
}

// requestCertificates requests certificates for the keys and stores them before they are used.
func (c *certificates) requestCertificates(ctx context.Context, keys []hostKey) (*issued, error) {
	if err := backUpCertificates(c.host, keys); err != nil {
		return nil, err
	}
	var lines []string
	for _, k := range keys {
		lines = append(lines, k.line)
	}
	certs, renewAt, err := c.certifier.CertifyHost(ctx, lines)
	if err != nil {
		return nil, err
	}
	if len(certs) != len(lines) {
		return nil, errs.New(errs.Internal, "%d certificates for %d keys", len(certs), len(lines))
	}
	in := &issued{Subject: c.subject, RenewAt: renewAt, Certs: make(map[string]string)}
	for i, cert := range certs {
		cert = strings.TrimSpace(cert)
		if cert == "" || strings.ContainsAny(cert, "\n\r") {
			return nil, errs.New(errs.Internal, "a certificate is not one line")
		}
		in.Certs[lines[i]] = cert
	}
	return in, conffile.SaveJSON(c.host, issuedPath, in)
}
