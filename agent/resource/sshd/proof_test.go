package sshd

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/sshport"
	"github.com/provisionr/provisionr/e2e/support/provetest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	proven = agentv1.ProofState_PROOF_STATE_PROVEN
	failed = agentv1.ProofState_PROOF_STATE_FAILED
)

// The proof waits up to prove.OwnPortTimeout for sshd's banner, because an emulated or busy machine is slow to send it.
func TestSSHBanner(t *testing.T) {
	for name, c := range map[string]struct {
		after time.Duration
		line  string
		state agentv1.ProofState
		found string
		took  time.Duration
	}{
		"slow sshd":        {4 * time.Second, "SSH-2.0-OpenSSH_9.2\r\n", proven, "SSH-2.0-OpenSSH_9.2", 4 * time.Second},
		"slower":           {prove.OwnPortTimeout + time.Second, "SSH-2.0-OpenSSH_9.2\r\n", failed, "sends nothing within 5s", prove.OwnPortTimeout},
		"half a banner":    {0, "SSH-2.0-Open", failed, "sends nothing within 5s", prove.OwnPortTimeout},
		"another protocol": {3 * time.Second, "220 mail\r\n", failed, "not sshd", 3 * time.Second},
	} {
		w := provetest.New(t, proofs...)
		synctest.Test(t, func(t *testing.T) {
			w.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				if !strings.HasSuffix(address, ":22") {
					return w.ConnectTo(ctx, network, address)
				}
				here, there := net.Pipe()
				go func() {
					defer there.Close()
					time.Sleep(c.after)
					if _, err := there.Write([]byte(c.line)); err == nil {
						_, _ = there.Read(make([]byte, 1)) // until the prover hangs up
					}
				}()
				return here, nil
			}
			began := time.Now()
			proofs := w.Own(t.Context(), provetest.State())
			took := time.Since(began)
			for _, p := range proofs {
				if p.Assumption != "ssh" && p.State != proven {
					t.Errorf("%s: %v", name, p)
				}
				if p.Assumption == "ssh" && (p.State != c.state || !strings.Contains(p.Found, c.found) || took != c.took) {
					t.Errorf("%s: %v after %s, want %v with %q after %s", name, p, took, c.state, c.found, c.took)
				}
			}
			time.Sleep(c.after) // the other side ends
		})
	}
	// The context's deadline ends the wait early.
	synctest.Test(t, func(t *testing.T) {
		w := provetest.New(t, proofs...)
		here, there := net.Pipe()
		defer there.Close()
		w.Dial = func(context.Context, string, string) (net.Conn, error) { return here, nil }
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		if w.Own(ctx, provetest.State()); time.Since(began) != time.Second {
			t.Errorf("it waited %s although it was to end after a second", time.Since(began))
		}
	})
}

// The proof retries a refused connection, because sshd's port is closed briefly during a reload.
func TestSSHReloads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := provetest.New(t, proofs...)
		began := time.Now()
		w.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			if time.Since(began) < maxReloadTime/2 {
				return nil, syscall.ECONNREFUSED
			}
			return w.ConnectTo(ctx, network, address)
		}
		if v := w.Own(t.Context(), provetest.State())[0]; v.State != proven {
			t.Errorf("the proof failed: %s", v.Found)
		}
	})
}

// wireText is a string of RFC 4251 section 5.
func wireText(parts ...[]byte) []byte {
	all := bytes.Join(parts, nil)
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(all))), all...)
}

// certificateLine returns a certificate as ssh-keygen -s writes it. typ is 1 for a user and 2 for a host.
func certificateLine(t testing.TB, authority ed25519.PrivateKey, typ uint32, after, before time.Time, principals ...string) string {
	t.Helper()
	host, _, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	var names []byte
	for _, p := range principals {
		names = append(names, wireText([]byte(p))...)
	}
	body := bytes.Join([][]byte{
		wireText([]byte("ssh-ed25519-cert-v01@openssh.com")), wireText([]byte("nonce")), wireText(host), make([]byte, 8), binary.BigEndian.AppendUint32(nil, typ),
		wireText([]byte("id")), wireText(names), binary.BigEndian.AppendUint64(nil, uint64(after.Unix())), binary.BigEndian.AppendUint64(nil, uint64(before.Unix())),
		wireText(), wireText(), wireText(), wireText(wireText([]byte("ssh-ed25519")), wireText(authority.Public().(ed25519.PublicKey))),
	}, nil)
	body = append(body, wireText(wireText([]byte("ssh-ed25519")), wireText(ed25519.Sign(authority, body)))...)
	return "ssh-ed25519-cert-v01@openssh.com " + base64.StdEncoding.EncodeToString(body) + " zk-1\n"
}

func TestCertified(t *testing.T) {
	_, authority, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	_, other, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	now, day, fqdn := time.Now(), 24*time.Hour, "zk-1.example.internal"
	good := certificateLine(t, authority, 2, now.Add(-day), now.Add(day), fqdn, "zk-1")
	at := strings.Index(good, "AAAA") + 200
	for name, c := range map[string]struct {
		line  string
		state agentv1.ProofState
		found string
	}{
		"good":          {good, proven, ""},
		"expired":       {certificateLine(t, authority, 2, now.Add(-2*day), now.Add(-day), fqdn), failed, "has expired"},
		"future":        {certificateLine(t, authority, 2, now.Add(day), now.Add(2*day), fqdn), failed, "not valid yet"},
		"other name":    {certificateLine(t, authority, 2, now.Add(-day), now.Add(day), "zk-2.example.internal"), failed, "is not for zk-1"},
		"other signer":  {certificateLine(t, other, 2, now.Add(-day), now.Add(day), fqdn), failed, "not signed by the cluster"},
		"of a user":     {certificateLine(t, authority, 1, now.Add(-day), now.Add(day), fqdn), failed, "not a host certificate"},
		"tampered with": {good[:at] + "tampered" + good[at+len("tampered"):], failed, ""},
		"cut off":       {good[:len(good)/2], failed, "not a host certificate"},
	} {
		w, s := provetest.New(t, proofs...), provetest.State()
		s.Pool.Ssh = &agentv1.Ssh{Certificates: true}
		s.Machine.SshAuthorities = []string{"ssh-ed25519 " + base64.StdEncoding.EncodeToString(append(wireText([]byte("ssh-ed25519")), wireText(authority.Public().(ed25519.PublicKey))...)) + " cluster"}
		w.Write(t, "etc/ssh/sshd_config.d/10-provisionr.conf", "PasswordAuthentication no\nHostCertificate /etc/ssh/ssh_host_ed25519_key-cert.pub\n")
		w.Write(t, "etc/ssh/ssh_host_ed25519_key-cert.pub", c.line)
		if v := proveCertificates(&prove.Round{Prover: w.Prover, State: s}); v.State != c.state || !strings.Contains(v.Found, c.found) {
			t.Errorf("%s: %v, want %v with %q", name, v, c.state, c.found)
		}
	}
	w, s := provetest.New(t, proofs...), provetest.State()
	s.Pool.Ssh = &agentv1.Ssh{Certificates: true}
	s.Machine.SshAuthorities = []string{"ssh-ed25519 AAAA"}
	if v := proveCertificates(&prove.Round{Prover: w.Prover, State: s}); v.State != failed {
		t.Errorf("without a drop-in: %v, want a failure", v)
	}
}

func FuzzCertificate(f *testing.F) {
	f.Add([]byte("ssh-ed25519-cert-v01@openssh.com AAAAIHNzaC1lZDI1NTE5LWNlcnQtdjAxQG9wZW5zc2guY29t"))
	_, authority, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		f.Fatal(err)
	}
	f.Add([]byte(certificateLine(f, authority, 2, time.Now(), time.Now(), "a")))
	w := provetest.New(f)
	f.Fuzz(func(t *testing.T, line []byte) {
		w.Write(t, "cert.pub", string(line))
		if wrongCertificate(&prove.Round{Prover: w.Prover, State: provetest.State()}, "/cert.pub") == "" {
			t.Error("accepted without an authority")
		}
	})
}

// sshd listens on port 2222. The check fails if the firewall has not opened that port, or if a rule drops traffic from all addresses.
func TestSSHFailsWhileTheFirewallClosesItsPort(t *testing.T) {
	const admitted = `{"sshPorts":[2222]}`
	for _, c := range []struct {
		record, dropped string
		closed          bool
	}{{"{}", "10.1.0.0/16", true}, {admitted, "10.1.0.0/16", false}, {admitted, "0.0.0.0/0", true}} {
		w, s := provetest.New(t, proofs...), provetest.State()
		w.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			return w.ConnectTo(ctx, network, strings.Replace(address, ":2222", ":22", 1))
		}
		w.Write(t, mainPath, "Port 2222\n")
		w.Write(t, sshport.FirewallRecordPath, c.record)
		s.Pool.Firewall.Rules = append(s.Pool.Firewall.Rules, &agentv1.FirewallRule{Protocol: "any", Cidrs: []string{c.dropped}, Drop: true})
		if v := w.Own(t.Context(), s)[0]; (v.State == failed) != c.closed {
			t.Errorf("%+v: %v", c, v)
		}
	}
}

// The first connection fails and the second succeeds. The third round uses the cached banner instead of connecting.
func TestRetriesConnectOnlyUntilSSHDHasAnswered(t *testing.T) {
	w, connections := provetest.New(t, proofs...), 0
	w.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if connections++; connections == 1 {
			return nil, syscall.EHOSTUNREACH
		}
		return w.ConnectTo(ctx, network, address)
	}
	ctx := prove.WithRecent(t.Context(), new(prove.Recent))
	for i, want := range []agentv1.ProofState{failed, proven, proven} {
		if got := proveBanner(ctx, &prove.Round{Prover: w.Prover, State: provetest.State()}); got.State != want {
			t.Errorf("round %d: got %v, want %v", i, got, want)
		}
	}
	if connections != 2 {
		t.Errorf("got %d connections, want 2", connections)
	}
}

func TestProofSaysThatARequiredSecondFactorIsNotTested(t *testing.T) {
	for setting, want := range map[string]bool{
		"MaxAuthTries 3": false,
		"AuthenticationMethods publickey,keyboard-interactive":                     true,
		"authenticationmethods publickey,keyboard-interactive:pam":                 true,
		"AuthenticationMethods publickey,keyboard-interactive publickey,publickey": false,
	} {
		w := provetest.New(t, proofs...)
		w.Write(t, dropInPath, setting+"\n")
		v := w.Own(t.Context(), provetest.State())[0]
		if noted := strings.Contains(v.Found, "not tested") && v.Remedy != ""; v.State != proven || noted != want {
			t.Errorf("%s: got %v, want it proven, and a note: %t", setting, v, want)
		}
	}
}
