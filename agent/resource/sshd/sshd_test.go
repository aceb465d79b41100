package sshd

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/sshdconf"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var up = host.Unit{Load: "loaded", Active: "active", File: "enabled"}

type machine struct {
	*testing.T
	host     host.Host
	commands *hosttest.Commands
	units    *hosttest.Units
}

func newMachine(t *testing.T) *machine {
	h, c, u := hosttest.New(t)
	m := &machine{t, h, c, u}
	m.write("etc/ssh/sshd_config", "# Debian\nInclude /etc/ssh/sshd_config.d/*.conf\nUsePAM yes\n")
	m.write("etc/ssh/ssh_host_ed25519_key.pub", "ssh-ed25519 AAAAed root@x\n")
	m.write("etc/ssh/ssh_host_rsa_key.pub", "ssh-rsa AAAArsa root@x\n")
	m.write("etc/ssh/ssh_host_dsa_key.pub", "ssh-dss AAAAdsa root@x\n")
	u.Set("ssh.service", up)
	c.Answer("sshd -t", "")
	return m
}

func (m *machine) write(name, content string) {
	m.Helper()
	hosttest.Write(m, m.host, name, content)
}

// read returns a file's content, or "none".
func (m *machine) read(name string) string {
	m.Helper()
	b, err := os.ReadFile(filepath.Join(m.host.Root, name))
	if err != nil {
		return "none"
	}
	return string(b)
}

// certifier is a fake authority. It returns err, or certificates of the form "cert' of KEY", with one apostrophe for each request so
// far.
type certifier struct {
	requests int
	renewAt  time.Time
	err      error
}

func (c *certifier) CertifyHost(_ context.Context, keys []string) ([]string, time.Time, error) {
	if c.err != nil {
		return nil, time.Time{}, c.err
	}
	c.requests++
	var certs []string
	for _, k := range keys {
		certs = append(certs, "cert"+strings.Repeat("'", c.requests)+" of "+k)
	}
	return certs, c.renewAt, nil
}

// state returns a desired state for New. The tests select New's resources by index: 0 manages the certificates, 1 the configuration,
// and 2 reports the settings that sshd rejects.
func (m *machine) state(ssh *agentv1.Ssh, c desired.HostCertifier, users ...*agentv1.User) *desired.State {
	return &desired.State{
		Machine:       &agentv1.MachineComponent{Name: "zk-1", Fqdn: "zk-1.x", Address: "10.0.0.1", SshAuthorities: []string{"ssh-ed25519 AAAAca"}},
		Pool:          &agentv1.PoolComponent{Ssh: ssh, Users: users},
		HostCertifier: c,
	}
}

func (m *machine) check(r converge.Resource) string {
	m.Helper()
	d, err := r.Check(m.Context())
	if err != nil {
		m.Fatal(err)
	}
	return d.Diff
}

func (m *machine) mustConverge(r converge.Resource) {
	m.Helper()
	if m.check(r) == "" {
		m.Errorf("%s: no diff before Apply, want one", r.Name())
	}
	if err := r.Apply(m.Context()); err != nil {
		m.Fatal(err)
	}
	if d := m.check(r); d != "" {
		m.Errorf("%s still differs after Apply: %s", r.Name(), d)
	}
}

func TestNoResourcesWithoutAnSSHSection(t *testing.T) {
	m := newMachine(t)
	if list := New(m.state(nil, nil), &m.host); len(list) > 0 {
		t.Errorf("%d resources, want none", len(list))
	}
}

func TestConfig(t *testing.T) {
	for _, c := range []struct {
		name string
		ssh  *agentv1.Ssh
		want string
		port uint16
	}{
		{"default", &agentv1.Ssh{Certificates: true}, `PasswordAuthentication no
KbdInteractiveAuthentication no
TrustedUserCAKeys /etc/ssh/provisionr_authorities.pub
AuthorizedPrincipalsFile /etc/ssh/provisionr_principals/%u
HostCertificate /etc/ssh/ssh_host_ed25519_key-cert.pub
HostCertificate /etc/ssh/ssh_host_rsa_key-cert.pub
`, 22},
		{"plain", &agentv1.Ssh{PasswordLogin: true}, "PasswordAuthentication yes\nKbdInteractiveAuthentication no\n", 22},
		{"settings", &agentv1.Ssh{Settings: map[string]string{"Port": "2222", "passwordauthentication": "yes", "MaxSessions": "3"}},
			"KbdInteractiveAuthentication no\nMaxSessions 3\nPort 2222\npasswordauthentication yes\n", 2222},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := newMachine(t)
			r := New(m.state(c.ssh, nil), &m.host)[1]
			m.mustConverge(r)
			if diff := cmp.Diff("# Managed by provisionr-agent.\n"+c.want, m.read(dropInPath)); diff != "" {
				t.Error(diff)
			}
			if !slices.Equal(m.units.Log(), []string{"reload-or-restart ssh.service"}) || !slices.Equal(m.commands.Lines(), []string{"sshd -t"}) {
				t.Errorf("jobs %q, commands %q, want one reload and sshd -t", m.units.Log(), m.commands.Lines())
			}
			g := r.Traits().Guard()
			if !slices.Equal(g.Inbound, []uint16{c.port}) || len(g.Fingerprint) != 64 {
				t.Errorf("guard = %+v, want port %d and a SHA-256 fingerprint", g, c.port)
			}
			m.write(dropInPath, "PasswordAuthentication yes\n")
			m.mustConverge(r)
		})
	}
}

func TestIncludeIsAddedBeforeOtherSettings(t *testing.T) {
	m := newMachine(t)
	m.write(mainPath, "PasswordAuthentication yes\nInclude /etc/ssh/sshd_config.d/*.conf\n")
	m.mustConverge(New(m.state(&agentv1.Ssh{}, nil), &m.host)[1])
	if got := m.read(mainPath); got != sshdconf.Include+"\nPasswordAuthentication yes\nInclude /etc/ssh/sshd_config.d/*.conf\n" {
		t.Errorf("main file = %q, want the Include line first", got)
	}
}

// If sshd rejects one setting, the other settings still apply, and password logins stay disabled.
// Safeguard: A setting that sshd refuses does not keep the others from applying.
func TestASettingThatSshdRefusesIsLeftOut(t *testing.T) {
	m := newMachine(t)
	supported := false
	m.commands.On("sshd -t", func(hosttest.Call) (host.Result, error) {
		if strings.Contains(m.read(trialPath)+m.read(dropInPath), "X11Forwarding") && !supported {
			return host.Result{Exit: 255, Stderr: []byte(trialPath + " line 1: unsupported option \"false\".\r\n")}, nil
		}
		return host.Result{}, nil
	})
	list := New(m.state(&agentv1.Ssh{Settings: map[string]string{"X11Forwarding": "false", "MaxAuthTries": "3"}}, nil), &m.host)
	m.mustConverge(list[1])
	if got := m.read(dropInPath); !strings.Contains(got, "\nMaxAuthTries 3\n") || !strings.Contains(got, "\nPasswordAuthentication no\n") || strings.Contains(got, "X11") {
		t.Errorf("drop-in = %q, want all settings except X11Forwarding", got)
	}
	const want = "settings that sshd refuses: X11Forwarding false: unsupported option \"false\""
	if got := m.check(list[2]); got != want {
		t.Errorf("diff = %q, want %q", got, want)
	}
	if err := list[2].Apply(t.Context()); !errs.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "X11Forwarding false") {
		t.Errorf("Apply = %v, want Invalid naming the setting", err)
	}
	supported = true // sshd is upgraded to a version that accepts the setting.
	m.mustConverge(list[2])
	m.mustConverge(list[1])
	if got := m.read(dropInPath); !strings.Contains(got, "\nX11Forwarding false\n") {
		t.Errorf("drop-in = %q, want X11Forwarding", got)
	}
}

// A setting that requires another setting is identified too, although sshd's error then has no line number.
func TestASettingThatLacksAnotherIsLeftOut(t *testing.T) {
	m := newMachine(t)
	m.commands.On("sshd -t", func(hosttest.Call) (host.Result, error) {
		if strings.Contains(m.read(trialPath)+m.read(dropInPath), "AuthorizedKeysCommand ") {
			return host.Result{Exit: 255, Stderr: []byte("AuthorizedKeysCommand set without AuthorizedKeysCommandUser\r\n")}, nil
		}
		return host.Result{}, nil
	})
	list := New(m.state(&agentv1.Ssh{Settings: map[string]string{"AuthorizedKeysCommand": "/bin/true", "MaxAuthTries": "3"}}, nil), &m.host)
	m.mustConverge(list[1])
	if got := m.read(dropInPath); !strings.Contains(got, "\nMaxAuthTries 3\n") || strings.Contains(got, "AuthorizedKeysCommand") {
		t.Errorf("drop-in = %q, want MaxAuthTries without AuthorizedKeysCommand", got)
	}
	const want = "settings that sshd refuses: AuthorizedKeysCommand /bin/true: AuthorizedKeysCommand set without AuthorizedKeysCommandUser"
	if got := m.check(list[2]); got != want {
		t.Errorf("diff = %q, want %q", got, want)
	}
}

func TestKeyboardInteractiveStaysOffIfSshdRefusesTheAuthenticationMethods(t *testing.T) {
	for methods, want := range map[string]string{"publickey,keyboard-interactive": "yes", "publickey,typo": "no"} {
		m := newMachine(t)
		m.commands.On("sshd -t", func(hosttest.Call) (host.Result, error) {
			if strings.Contains(m.read(trialPath)+m.read(dropInPath), "typo") {
				return host.Result{Exit: 255, Stderr: []byte(trialPath + " line 1: invalid AuthenticationMethods method list.\r\n")}, nil
			}
			return host.Result{}, nil
		})
		settings := map[string]string{"KbdInteractiveAuthentication": "yes", "AuthenticationMethods": methods}
		m.mustConverge(newConfig(m.state(&agentv1.Ssh{Settings: settings}, nil), &m.host))
		if got := parseEffective(m.read(dropInPath)).value("kbdinteractiveauthentication"); got != want {
			t.Errorf("with %s: KbdInteractiveAuthentication is %q, want %q", methods, got, want)
		}
	}
}

func TestConfigThatSshdRefusesIsTakenBack(t *testing.T) {
	m := newMachine(t)
	m.write(dropInPath, "# as it was\n")
	m.commands.Fail("sshd -t", 255, "Bad configuration option: Nonsense")
	r := New(m.state(&agentv1.Ssh{Settings: map[string]string{"Nonsense": "1"}}, nil), &m.host)[1]
	if err := r.Apply(t.Context()); !strings.Contains(err.Error(), "Bad configuration option") {
		t.Errorf("Apply = %v, want sshd's message", err)
	}
	if got := m.read(dropInPath); got != "# as it was\n" {
		t.Errorf("drop-in = %q, want it restored", got)
	}
	if len(m.units.Log()) > 0 {
		t.Errorf("jobs = %q, want none", m.units.Log())
	}
	for _, bad := range []map[string]string{{"Match": "User x"}, {"Port": "0"}} {
		if _, err := New(m.state(&agentv1.Ssh{Settings: bad}, nil), &m.host)[1].Check(t.Context()); !errs.Is(err, errs.Invalid) {
			t.Errorf("%v: %v, want Invalid", bad, err)
		}
	}
}

func TestUndo(t *testing.T) {
	m := newMachine(t)
	r := New(m.state(&agentv1.Ssh{}, nil), &m.host)[1]
	if r.Traits().Guard == nil {
		t.Fatal("not guarded")
	}
	undo, err := r.Traits().Guard().Undo(t.Context())
	if err != nil || len(undo.Files) != 5 || !undo.Files[0].Absent || string(undo.Files[1].Content) != m.read(mainPath) || undo.Files[1].Mode != 0o644 {
		t.Errorf("undo = %+v, %v, want five files, first the absent drop-in and the main file", undo, err)
	}
	if diff := cmp.Diff([][]string{{"systemctl", "reload-or-restart", "ssh.service"}}, undo.Commands); diff != "" {
		t.Error(diff)
	}
}

func TestCertificates(t *testing.T) {
	m := newMachine(t)
	synctest.Test(t, func(*testing.T) {
		c := &certifier{renewAt: time.Now().Add(time.Hour)}
		s := m.state(&agentv1.Ssh{Certificates: true}, c, &agentv1.User{Name: "ada", Admin: true}, &agentv1.User{Name: "bob"}, &agentv1.User{Name: "eve", Absent: true})
		m.write("etc/ssh/provisionr_principals/eve", "eve\n")
		m.mustConverge(New(s, &m.host)[0])
		for name, want := range map[string]string{
			"etc/ssh/ssh_host_ed25519_key-cert.pub": "cert' of ssh-ed25519 AAAAed\n", "etc/ssh/ssh_host_rsa_key-cert.pub": "cert' of ssh-rsa AAAArsa\n",
			"etc/ssh/ssh_host_dsa_key-cert.pub": "none", "etc/ssh/provisionr_authorities.pub": "ssh-ed25519 AAAAca\n",
			"etc/ssh/provisionr_principals/ada": "ada\nrole:admin\n", "etc/ssh/provisionr_principals/bob": "bob\nrole:admin\nrole:operator\n",
			"etc/ssh/provisionr_principals/eve": "none",
		} {
			if got := m.read(name); got != want {
				t.Errorf("%s: %q, want %q", name, got, want)
			}
		}
		if !slices.Equal(m.units.Log(), []string{"reload-or-restart ssh.service"}) || len(m.commands.Lines()) > 0 {
			t.Errorf("jobs %q, commands %q, want only a reload", m.units.Log(), m.commands.Lines())
		}

		// A modified certificate is repaired from the stored copy, even by a restarted agent without a server.
		m.write("etc/ssh/ssh_host_rsa_key-cert.pub", "evil\n")
		s.HostCertifier = nil
		m.mustConverge(New(s, &m.host)[0])
		s.HostCertifier = c

		// When renewal is due, the old certificate stays until a server is reachable.
		time.Sleep(2 * time.Hour)
		c.err = errs.New(errs.Unavailable, "not connected")
		r := New(s, &m.host)[0]
		if d := m.check(r); d != "host certificates are due for renewal" {
			t.Errorf("diff = %q, want a due renewal", d)
		}
		if err := r.Apply(t.Context()); !errs.Is(err, errs.Unavailable) {
			t.Errorf("without a server: %v, want Unavailable", err)
		}
		if got := m.read("etc/ssh/ssh_host_rsa_key-cert.pub"); got != "cert' of ssh-rsa AAAArsa\n" {
			t.Errorf("certificate = %q, want the first one", got)
		}
		c.err, c.renewAt = nil, time.Now().Add(time.Hour)
		m.mustConverge(r)
		if got := m.read("etc/ssh/ssh_host_rsa_key-cert.pub"); got != "cert'' of ssh-rsa AAAArsa\n" {
			t.Errorf("certificate = %q, want the second one", got)
		}

		// A new address and a new host key each cause a request.
		s.Machine.Address = "10.0.0.2"
		m.mustConverge(New(s, &m.host)[0])
		m.write("etc/ssh/ssh_host_rsa_key.pub", "ssh-rsa AAAAnew root@x\n")
		m.mustConverge(New(s, &m.host)[0])
		if c.requests != 4 {
			t.Errorf("%d requests, want 4", c.requests)
		}

		// Disabling certificates removes the files.
		s.Pool.Ssh.Certificates = false
		m.mustConverge(New(s, &m.host)[0])
		for _, name := range []string{"etc/ssh/ssh_host_rsa_key-cert.pub", "etc/ssh/provisionr_authorities.pub", "etc/ssh/provisionr_principals/ada"} {
			if got := m.read(name); got != "none" {
				t.Errorf("%s: %q, want no file", name, got)
			}
		}
	})
}

// The host has two supported keys. The responses have too few certificates, a certificate of two lines, and an empty certificate.
func TestMalformedCertificatesAreRejected(t *testing.T) {
	m := newMachine(t)
	for _, c := range []desired.HostCertifier{fixedCertifier{}, fixedCertifier{"a\nb", "c"}, fixedCertifier{"", "c"}} {
		if err := New(m.state(&agentv1.Ssh{Certificates: true}, c), &m.host)[0].Apply(t.Context()); !errs.Is(err, errs.Internal) {
			t.Errorf("%q: %v, want Internal", c, err)
		}
	}
}

type fixedCertifier []string

func (a fixedCertifier) CertifyHost(context.Context, []string) ([]string, time.Time, error) {
	return a, time.Now(), nil
}
