package sshd

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/sshport"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var proofs = []prove.Proof{{
	Name: agentv1.Proof_SSH, Patient: true,
	Judge: func(ctx context.Context, p *prove.Round) prove.Verdict {
		seen := noteSecondFactor(p, prove.Both(proveBanner(ctx, p), proveCertificates(p)))
		return proveLogins(ctx, p, p.UnlessFailing("ssh", p.UnlessFailing("sshd", seen)))
	},
}}

// maxReloadTime is the longest time that sshd's port is closed while it re-executes for a reload.
const maxReloadTime = 2 * time.Second

// proveBanner proves that sshd answers on the machine's own address.
func proveBanner(ctx context.Context, p *prove.Round) prove.Verdict {
	address, port := p.State.Machine.GetAddress(), sshdPort(p)
	expected := fmt.Sprintf("sshd answers on %s:%d", address, port)
	if sshport.Blocked(p.State, p.Host, uint16(port)) { // The machine's own connection would pass the firewall.
		return prove.Failed(expected, "the pool's firewall closes that port", "remove any rule that drops it, and see the firewall proof")
	}
	// Reuse the cached result of an earlier connection, if there is one.
	if line, ok := prove.Recall(ctx, expected); ok {
		return prove.Proven(expected, line)
	}
	const remedy = "see systemctl status ssh on the machine"
	began := time.Now()
	reply, line := p.Connect(ctx, address, port, prove.OwnPortTimeout)
	// sshd may be reloading, so retry a refused connection for a short time.
	for reply == prove.Refused && time.Since(began) < maxReloadTime {
		if !times.Sleep(ctx, maxReloadTime/10) {
			break
		}
		reply, line = p.Connect(ctx, address, port, prove.OwnPortTimeout)
	}
	switch {
	case reply == prove.Connected && strings.HasPrefix(line, "SSH-2.0-"):
		prove.Remember(ctx, expected, line)
		return prove.Proven(expected, line)
	case reply == prove.Connected:
		return prove.Failed(expected, "something answers that is not sshd", remedy)
	case reply == prove.NoGreeting:
		return prove.Failed(expected, fmt.Sprintf("it accepts connections but sends nothing within %s", prove.OwnPortTimeout),
			remedy+", and whether the machine is overloaded")
	case reply == prove.Refused:
		return prove.Failed(expected, "nothing listens", remedy)
	default:
		return prove.Failed(expected, "no answer", remedy)
	}
}

// noteSecondFactor adds a note to v if the pool's settings make every login depend on PAM's prompts. The agent cannot answer them, so it
// cannot tell a working second factor from one that locks everybody out.
func noteSecondFactor(p *prove.Round, v prove.Verdict) prove.Verdict {
	content, _ := p.Host.ReadFile(dropInPath) // Without the drop-in, none of the pool's settings apply.
	alternatives := parseEffective(string(content))["authenticationmethods"]
	avoidsPAM := func(alternative string) bool { return !strings.Contains(alternative, "keyboard-interactive") }
	if len(alternatives) == 0 || slices.ContainsFunc(alternatives, avoidsPAM) {
		return v
	}
	return v.Advising("not tested", []string{"the second factor that every login needs"},
		"try a login: it fails unless /etc/pam.d/sshd asks for a factor that the account has")
}

// sshdPort returns the port of the manifest, or else the machine's own.
func sshdPort(p *prove.Round) uint32 {
	return cmp.Or(p.State.Pool.GetSsh().GetPort(), OwnPort(p.State, p.Host), uint32(sshport.Wanted(p.State)))
}

// proveCertificates checks that sshd's host certificates are currently valid, name the machine, and are signed by the cluster.
func proveCertificates(p *prove.Round) prove.Verdict {
	if !p.State.Pool.GetSsh().GetCertificates() || len(p.State.Machine.GetSshAuthorities()) == 0 {
		return prove.Nothing
	}
	expected := "sshd answers with a certificate of " + p.State.Machine.GetFqdn()
	const remedy = "the agent renews it while it has a session; see journalctl -u provisionr-agent"
	content, err := p.Host.ReadFile(dropInPath)
	if err != nil {
		return prove.Failed(expected, "sshd names no certificate", prove.Repairs)
	}
	var files []string
	for line := range strings.Lines(string(content)) {
		if fields := strings.Fields(line); len(fields) == 2 && strings.EqualFold(fields[0], "HostCertificate") {
			files = append(files, fields[1])
		}
	}
	if len(files) == 0 {
		return prove.Failed(expected, "sshd names no certificate", remedy)
	}
	var wrong []string
	for _, file := range files {
		if problem := wrongCertificate(p, file); problem != "" {
			wrong = append(wrong, path.Base(file)+" "+problem)
		}
	}
	return prove.Mismatch(expected, wrong, remedy)
}

// wrongCertificate says what is wrong with a -cert.pub file, or returns "".
func wrongCertificate(p *prove.Round, file string) string {
	line, err := p.Host.ReadFile(file)
	if err != nil {
		return "is missing"
	}
	key, _, _, _, _ := ssh.ParseAuthorizedKey(line)
	c, ok := key.(*ssh.Certificate)
	if !ok || c.CertType != ssh.HostCert {
		return "is not a host certificate"
	}
	signs := func(line string) bool {
		authority, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line))
		return err == nil && bytes.Equal(authority.Marshal(), c.SignatureKey.Marshal())
	}
	switch now, fqdn := uint64(time.Now().Unix()), p.State.Machine.GetFqdn(); {
	case now >= c.ValidBefore:
		return "has expired"
	case now < c.ValidAfter:
		return "is not valid yet"
	case !slices.Contains(c.ValidPrincipals, fqdn):
		return "is not for " + fqdn
	case !slices.ContainsFunc(p.State.Machine.GetSshAuthorities(), signs) || new(ssh.CertChecker).CheckCert(fqdn, c) != nil:
		return "is not signed by the cluster"
	}
	return ""
}
