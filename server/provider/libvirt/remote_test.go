//go:build machine

package main

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/uuid"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/provisionr/provisionr/server/provider"
)

// testRemote checks that the plugin reaches the same libvirtd over SSH and TLS, closes its SSH connection, and rejects an unknown host
// key. It is a subtest of TestLibvirtd.
func (h *host) testRemote(t *testing.T) {
	server := h.serveSSH(t)
	for _, uri := range []string{server.uri(server.key, server.knownHosts), h.serveTLS(t)} {
		if got, err := provider.AccountOf(t.Context(), h.startPluginAt(t, "remote", uri)); got != uuid.UUID(h.pool.UUID).String() {
			t.Errorf("%s: got account %q, %v, want the storage pool's UUID", uri, got, err)
		}
	}
	<-server.closed
	_, err := provider.AccountOf(t.Context(), h.startPluginAt(t, "remote", server.uri(server.key, os.DevNull)))
	wantKind(t, err, provider.Unauthorized, "key is unknown")
}

func writeTemp(t *testing.T, dir, name string, content []byte) string {
	check(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	return filepath.Join(dir, name)
}

// accept serves the connections of a listener until the test ends.
func accept(t *testing.T, listener net.Listener, serve func(net.Conn)) string {
	t.Cleanup(func() { listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go func() {
				defer conn.Close()
				serve(conn)
			}()
		}
	}()
	return listener.Addr().String()
}

// splice connects a client with libvirtd.
func (h *host) splice(client io.ReadWriteCloser) {
	defer client.Close()
	if daemon, err := net.Dial("unix", h.Socket); err == nil {
		defer daemon.Close()
		go io.Copy(client, daemon)
		_, _ = io.Copy(daemon, client)
	}
}

// sshServer is a test SSH server that accepts key but not otherKey. It has two host keys, and knownHosts lists only the key that a
// client would not negotiate by default.
type sshServer struct {
	address, key, otherKey, knownHosts string
	// closed gets a value when a client that had signed in has hung up.
	closed chan struct{}
}

func (s sshServer) uri(key, knownHosts string) string {
	return "qemu+ssh://ops@" + s.address + "/system?keyfile=" + key + "&known_hosts=" + knownHosts
}

func (h *host) serveSSH(t *testing.T) sshServer {
	dir := t.TempDir()
	newKey := func(name string) (string, ssh.Signer) {
		_, key, _ := ed25519.GenerateKey(nil)
		return writeTemp(t, dir, name, pem.EncodeToMemory(must(ssh.MarshalPrivateKey(key, "")))), must(ssh.NewSignerFromKey(key))
	}
	s := sshServer{closed: make(chan struct{}, 1)}
	var user, hostKey ssh.Signer
	s.key, user = newKey("user")
	s.otherKey, hostKey = newKey("host")
	config := &ssh.ServerConfig{PublicKeyCallback: func(c ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
		if c.User() != "ops" || !bytes.Equal(key.Marshal(), user.PublicKey().Marshal()) {
			return nil, errors.New("no")
		}
		return nil, nil
	}}
	config.AddHostKey(hostKey)
	config.AddHostKey(must(ssh.NewSignerFromKey(must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)))))
	s.address = accept(t, must(net.Listen("tcp", "127.0.0.1:0")), func(conn net.Conn) {
		_, channels, requests, err := ssh.NewServerConn(conn, config)
		if err != nil {
			return
		}
		go ssh.DiscardRequests(requests)
		for c := range channels {
			if !bytes.Contains(c.ExtraData(), []byte(defaultSocket)) {
				_ = c.Reject(ssh.ConnectionFailed, "no such socket")
			} else if channel, _, err := c.Accept(); err == nil {
				go h.splice(channel)
			}
		}
		select {
		case s.closed <- struct{}{}:
		default:
		}
	})
	s.knownHosts = writeTemp(t, dir, "known_hosts", []byte(knownhosts.Line([]string{s.address}, hostKey.PublicKey())))
	return s
}

// serveTLS starts a TLS proxy for libvirtd and returns its URI. One self-signed certificate serves as CA, server and client
// certificate.
func (h *host) serveTLS(t *testing.T) string {
	dir, key := t.TempDir(), must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{{127, 0, 0, 1}}}
	certificate := pem.EncodeToMemory(&pem.Block{
		Type: "CERTIFICATE", Bytes: must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)),
	})
	private := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))})
	for name, content := range map[string][]byte{"cacert.pem": certificate, "clientcert.pem": certificate, "clientkey.pem": private} {
		writeTemp(t, dir, name, content)
	}
	config := &tls.Config{Certificates: []tls.Certificate{must(tls.X509KeyPair(certificate, private))}, ClientAuth: tls.RequireAnyClientCert}
	address := accept(t, must(tls.Listen("tcp", "127.0.0.1:0", config)), func(conn net.Conn) {
		if _, err := conn.Write([]byte{1}); err == nil { // libvirtd sends this byte to accept the certificate.
			h.splice(conn)
		}
	})
	return "qemu+tls://" + address + "/system?pkipath=" + dir
}
