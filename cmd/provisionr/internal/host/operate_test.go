package host

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
)

// shows repeats a command until its output or error message matches a pattern.
func (s *site) shows(command, pattern string) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
	defer cancel()
	var out string
	if await(ctx, nil, func() bool {
		output, _ := s.command(strings.Fields(command)...).CombinedOutput()
		out = string(output)
		return regexp.MustCompile(pattern).MatchString(out)
	}) != nil {
		s.Fatalf("provisionr %s does not show %s:\n%s", command, pattern, out)
	}
}

// TestRebuildFromScheduledBackup loses everything except a backup, written by a non-voting server, and its key.
func TestRebuildFromScheduledBackup(t *testing.T) {
	s := newSite(t)
	key, err := age.GenerateX25519Identity()
	if err == nil {
		err = os.WriteFile(s.data("key"), []byte(key.String()), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	s.add("s1")
	s.run(someone, "apply", "--yes", "-f", "-")
	s.add("s2", "--non-voting", "--backup-to", s.data("backups"), "--backup-recipient", key.Recipient().String())
	s.shows("cluster members -o wide", `s2 +non-voter .* \d+s\n`)
	s.killAll()

	backups, err := filepath.Glob(s.data("backups/*.age"))
	if len(backups) != 1 {
		t.Fatalf("backups %q: %v", backups, err)
	}
	s.run("", "server", "open-backup", backups[0], "--key", s.data("key"), "--out", s.data("out"))
	s.run("", "server", "restore", s.data("out/state.snapshot"), "--identity", s.data("out/identity"), "--data", s.data("new"), "--yes")
	s.begin("s2", "127.0.0.1", "--data", s.data("new"))
	s.await("s2", "serves")
	s.intact("from a backup", "--server", "127.0.0.1:"+s.servers["s2"].flags[1])
}

// TestAuditTrailIgnoresLogLevel also checks that both commands reach every server.
func TestAuditTrailIgnoresLogLevel(t *testing.T) {
	s := newSite(t)
	s.add("s1")
	s.add("s2", "--non-voting", "--log-level", "warn")
	s.shows("cluster log-level error", `s1: log level error \(was info\)\ns2: log level error \(was warn\)`)
	s.run(someone, "apply", "--yes", "-f", "-", "--server", "127.0.0.1:"+s.servers["s2"].flags[1])
	s.run("", "user", "issue-cert", "ann", "--out", t.TempDir())
	s.shows("audit trail --since 1h --user admin -o wide", `Apply +ok +user/ann +certificate .* s2\n.*IssueCertificate +ok +user=ann issued=certificate/\w+ .* s1\n`)
	s.shows("cluster remove s2 --yes", "removed s2")
}

// TestRespondToTheft runs the commands of docs/operations.md that revoke access and rotate keys.
func TestRespondToTheft(t *testing.T) {
	s := newSite(t)
	s.add("s1")
	s.run(someone, "apply", "--yes", "-f", "-")
	s.run("", "user", "issue-cert", "ann", "--out", t.TempDir())
	_, issued, _ := strings.Cut(s.run("", "audit", "trail"), "issued=certificate/")
	serial, _, _ := strings.Cut(issued, "\n")
	for _, command := range []string{
		"user revoke-cert " + serial, "token create ci", "token delete ci", "delete user ann --yes",
		"cluster rotate-authority --keep 24h --yes", "cluster rotate-authority ssh --keep 24h --yes",
	} {
		s.run("", strings.Fields(command)...)
	}
	s.shows("audit trail", `(?s)ok +serial=`+serial+`.*issued=token/ci.*name=ann.*RotateAuthority +ok.*ok +purpose=ssh`)
}

const poolOnS1 = `
{apiVersion: provisionr/v1, kind: Provider, metadata: {name: lab}, spec: {sim: {owner: s1, latency: 1ms, boot: 1h}}}
---
{apiVersion: provisionr/v1, kind: Network, metadata: {name: lab}, spec: {provider: lab, cidr: 127.93.9.0/24, managed: true}}
---
{apiVersion: provisionr/v1, kind: Pool, metadata: {name: web}, spec: {size: 1, provider: lab, network: lab, os: {distribution: debian, release: "12"}}}
`

// TestHostNeverReturnsFromMaintenance runs the commands of docs/operations.md that move the leadership and give up a provider.
func TestHostNeverReturnsFromMaintenance(t *testing.T) {
	s := newSite(t)
	for _, name := range []string{"s1", "s2", "s3"} {
		s.add(name)
	}
	s.run(poolOnS1, "apply", "--yes", "--no-wait", "-f", "-")
	s.shows("get machines", `(?i)web-1 .*booting`)
	s.shows("cluster transfer s3", "s3 leads")
	s.shows("cluster transfer s2", "s2 leads")

	s.kill("s1")
	viaS2 := " --server 127.0.0.1:" + s.servers["s2"].flags[1]
	s.shows("cluster transfer s1"+viaS2, "no server s1 is reachable")
	s.shows("provider lost lab --yes"+viaS2, "gave up")
	s.shows("delete pool web --yes"+viaS2, "web")
	s.shows("get pool web"+viaS2, "cannot find pool")
}
