package host

import (
	"bufio"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// labWithDisk is a manifest with a fast simulated provider, and the pool db whose machine has a kept disk (one that outlives the
// machine). The DNS TTL is 1 s, because removing a machine waits for one TTL.
const labWithDisk = `
{apiVersion: provisionr/v1, kind: Zone, metadata: {name: default}, spec: {domain: provisionr.internal, ttl: 1}}
---
{apiVersion: provisionr/v1, kind: Provider, metadata: {name: lab}, spec: {sim: {owner: s1, latency: 1ms, boot: 1ms, consistency: 1ms}}}
---
{apiVersion: provisionr/v1, kind: Network, metadata: {name: lab}, spec: {provider: lab, cidr: 127.93.11.0/24, managed: true}}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: db}
spec: {size: 1, provider: lab, os: {distribution: debian, release: "12"}, hardware: {disks: [{sizeGib: 1, keep: true}]}}
`

func reportMatches(t *testing.T, path, pattern string) {
	t.Helper()
	if report, err := os.ReadFile(path); err != nil || !regexp.MustCompile(pattern).Match(report) {
		t.Errorf("the report does not match %s: %v\n%s", pattern, err, report)
	}
}

// Safeguard: A provider check deletes only its own pool and that pool's kept disk.
func TestProviderCheckLeavesOnlyWhatWasThere(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.addServer("s1")
	defer s.shutDown("s1")
	s.runWithStdin(labWithDisk, "apply", "--yes", "-f", "-")
	s.expect(`ok +offer +debian 12`, s.manualCommand("how-to/servers/providers.md: provider check NAME", "NAME", "lab"))
	// --launch tests the provider with a temporary machine and disk, so it needs confirmation.
	s.refusesWith("provider check lab --launch", "pass --yes")

	report := filepath.Join(t.TempDir(), "report.txt")
	s.runWithStdin("", "provider", "check", "lab", "--launch", "--yes", "--report", report)
	reportMatches(t, report, `(?s)provider lab: sim\n.*ok +launch +firewall: .*group has it.*ok +launch +kept disk.*ok +launch +nothing left`)
	// Afterwards, the provider has only the machine and the disk of db-1.
	s.eventuallyPrints("audit cloud", `\A.*\n.* db-1 .* matched\n.* db-1 .* kept\n1 matched`)
}

// Ctrl-C during `provider check --launch` must still delete the temporary pool and write the report. This provider's machines take an
// hour to boot, so the check is interrupted while it waits in the step "join".
func TestInterruptedProviderCheckCleansUp(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.addServer("s1")
	defer s.shutDown("s1")
	s.runWithStdin(poolOnS1, "apply", "--yes", "--no-wait", "-f", "-")

	report := filepath.Join(t.TempDir(), "report.txt")
	cmd := s.command("provider", "check", "lab", "--launch", "--yes", "--report", report)
	pipe, err := cmd.StderrPipe()
	if err != nil || cmd.Start() != nil {
		t.Fatal("cannot start the check", err)
	}
	for lines := bufio.NewScanner(pipe); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "join ...") {
			_ = cmd.Process.Signal(os.Interrupt)
		}
	}
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 130 {
		t.Errorf("the check ended with %v, want exit status 130", err)
	}
	reportMatches(t, report, `(?s)unknown +launch +join: interrupted.*ok +launch +nothing left.*\nevents:\n.`)
	s.eventuallyPrints("get pools -o name", `\Apool/web\n\z`)
}
