package main

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"github.com/digitalocean/go-libvirt/socket/dialers"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/provisionr/provisionr/server/provider"
)

// The defaults of libvirt's remote driver (libvirt.org/uri.html, "Remote URIs").
const (
	defaultSocket  = "/var/run/libvirt/libvirt-sock"
	defaultTLSPort = "16514"
)

// endpoint is a validated libvirt connection URI.
type endpoint struct{ *url.URL }

func parseURI(text string) (endpoint, error) {
	allowedParams := map[string][]string{
		"qemu": {"socket"}, "qemu+unix": {"socket"}, "qemu+ssh": {"socket", "keyfile", "known_hosts"}, "qemu+tls": {"pkipath"},
	}
	// No error quotes the URI, which may hold a password.
	u, err := url.Parse(text)
	if err != nil || allowedParams[u.Scheme] == nil || u.Path != "/system" {
		return endpoint{}, invalid("set the setting uri to qemu:///system, qemu+ssh://USER@HOST/system or qemu+tls://HOST/system")
	}
	_, hasPassword := u.User.Password()
	switch remote := u.Scheme == "qemu+ssh" || u.Scheme == "qemu+tls"; {
	case hasPassword:
		return endpoint{}, invalid("the setting uri is not secret: remove the password, and use an SSH key")
	case remote != (u.Hostname() != ""):
		return endpoint{}, invalid("the setting uri must name a host if, and only if, it begins with qemu+ssh or qemu+tls")
	case u.Scheme == "qemu+ssh" && u.User.Username() == "":
		return endpoint{}, invalid("the setting uri names no user: write qemu+ssh://USER@HOST/system")
	}
	for name := range u.Query() {
		if !slices.Contains(allowedParams[u.Scheme], name) {
			return endpoint{}, invalid("the setting uri has the parameter %q, but %s takes only %q", name, u.Scheme, allowedParams[u.Scheme])
		}
	}
	return endpoint{u}, nil
}

func (e endpoint) socket() string { return cmp.Or(e.Query().Get("socket"), defaultSocket) }

func (e endpoint) dial(ctx context.Context) (net.Conn, error) {
	switch e.Scheme {
	case "qemu+ssh":
		return e.dialSSH(ctx)
	case "qemu+tls":
		return e.dialTLS()
	}
	conn, err := new(net.Dialer).DialContext(ctx, "unix", e.socket())
	if errors.Is(err, fs.ErrPermission) {
		return nil, errorf(provider.Unauthorized, "%w: add the server's user to the group libvirt", err)
	}
	return conn, err
}

func (e endpoint) dialTLS() (net.Conn, error) {
	options := []dialers.TLSOption{dialers.UseTLSPort(cmp.Or(e.Port(), defaultTLSPort))}
	if dir := e.Query().Get("pkipath"); dir != "" {
		options = append(options, dialers.UsePKIPath(dir))
	}
	conn, err := dialers.NewTLS(e.Hostname(), options...).Dial() // It gives up after 20 s.
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, errorf(provider.Unauthorized, "%w: put cacert.pem, clientcert.pem and clientkey.pem into the uri's pkipath", pathErr)
	}
	return conn, err
}

// dialSSH connects to the remote libvirt socket through an SSH tunnel. It does not use go-libvirt's SSH dialer, which never closes its
// SSH connection.
func (e endpoint) dialSSH(ctx context.Context) (net.Conn, error) {
	address := net.JoinHostPort(e.Hostname(), cmp.Or(e.Port(), "22"))
	config, err := e.sshConfig(address)
	if err != nil {
		return nil, errorf(provider.Unauthorized, "cannot sign in to %s: %w: check keyfile and known_hosts of the uri", address, err)
	}
	tcp, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { tcp.Close() })()
	conn, channels, requests, err := ssh.NewClientConn(tcp, address, config)
	// Package ssh has no error type for a rejected key, so treat every error except a broken connection as an authentication failure.
	if err != nil && !isConnectionError(err) && ctx.Err() == nil {
		return nil, errorf(provider.Unauthorized, "cannot sign in to %s: %w: check keyfile and known_hosts of the uri", address, err)
	} else if err != nil {
		return nil, err
	}
	forwarded, err := ssh.NewClient(conn, channels, requests).Dial("unix", e.socket())
	if err != nil {
		tcp.Close()
		return nil, errorf(provider.Unknown, "cannot open %s on %s: %w: libvirtd must run, and %s be in the group libvirt",
			e.socket(), address, err, config.User)
	}
	return tunnel{forwarded, tcp}, nil
}

func isConnectionError(err error) bool {
	_, network := errors.AsType[net.Error](err)
	return network || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

func (e endpoint) sshConfig(address string) (*ssh.ClientConfig, error) {
	home, _ := os.UserHomeDir() // Without one the defaults are not found.
	pem, err := os.ReadFile(cmp.Or(e.Query().Get("keyfile"), filepath.Join(home, ".ssh", "id_ed25519")))
	if err != nil {
		return nil, err
	}
	key, err := ssh.ParsePrivateKey(pem)
	if err != nil {
		return nil, err
	}
	check, err := knownhosts.New(cmp.Or(e.Query().Get("known_hosts"), filepath.Join(home, ".ssh", "known_hosts")))
	if err != nil {
		return nil, err
	}
	return &ssh.ClientConfig{
		User: e.User.Username(), Auth: []ssh.AuthMethod{ssh.PublicKeys(key)},
		HostKeyCallback: check, HostKeyAlgorithms: knownAlgorithms(check, address),
	}, nil
}

// knownAlgorithms returns the algorithms of the host's keys in known_hosts. Unless the client is limited to these, the host may present
// a key of another type, which would look like a changed key (golang.org/issue/29286). The known keys are found by passing a dummy key
// to the callback, whose error lists them.
func knownAlgorithms(check ssh.HostKeyCallback, address string) (algorithms []string) {
	dummyKey, _ := ssh.NewPublicKey(make(ed25519.PublicKey, ed25519.PublicKeySize)) // The size is right.
	keyErr, ok := errors.AsType[*knownhosts.KeyError](check(address, &net.TCPAddr{}, dummyKey))
	if !ok {
		return nil
	}
	for _, known := range keyErr.Want {
		if known.Key.Type() == ssh.KeyAlgoRSA {
			algorithms = append(algorithms, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256)
		} else {
			algorithms = append(algorithms, known.Key.Type())
		}
	}
	return algorithms
}

// tunnel is a socket forwarded over SSH. Closing it closes the underlying TCP connection.
type tunnel struct {
	net.Conn
	carrier net.Conn
}

func (t tunnel) Close() error { return t.carrier.Close() }
