//go:build machine

package e2e

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// simulatedLocal takes the place of the default provider, so that the manual's manifests apply unchanged.
const simulatedLocal = `
apiVersion: provisionr/v1
kind: Provider
metadata: {name: local}
spec: {sim: {owner: s1, latency: 1ms, boot: 1ms, consistency: 1ms}}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: local}
spec: {provider: local, cidr: 127.94.1.0/24, managed: true}
`

// TestManual follows the pages of the manual that need no real machine.
func TestManual(t *testing.T) {
	t.Parallel()
	d := startDev(t, "--no-local")
	d.pv(append(doctest.Args(t, "how-to/servers/providers.md: apply -f app.yaml --only", "app.yaml", d.manifest(simulatedLocal)), "--yes")...)
	d.pv(doctest.Args(t, "how-to/servers/upgrade.md: cluster upgrade-check")...)
	secondary, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer secondary.Close()
	loopback := strings.NewReplacer("192.0.2.53", strconv.Quote(secondary.LocalAddr().String()))
	for _, page := range []string{
		"how-to/servers/providers.md", "reference/templates.md", "how-to/pools/dns.md", "how-to/pools/change.md",
		"how-to/pools/scale.md", "how-to/servers/access.md",
	} {
		t.Run(page, func(t *testing.T) { d.followPage(t, page, loopback) })
	}
}

// TestGuideToLocal boots the pool that `provisionr init` writes.
func TestGuideToLocal(t *testing.T) {
	t.Parallel()
	startDev(t).followPage(t, "reference/providers/local.md", strings.NewReplacer())
}

var (
	codeBlock    = regexp.MustCompile("(?ms)^```(?:sh|yaml\n# (\\S+\\.yaml))\n(.*?)^```$")
	statedExit   = regexp.MustCompile(` # .*exits with (\d+)`)
	statedOutput = regexp.MustCompile(` # .*prints "([^"]+)"`)
	asksFirst    = regexp.MustCompile(`^provisionr (apply|unprotect|delete \w+|rollout undo|machine (remove|replace)|backup restore)`)
)

// followPage saves a page's manifests and runs its commands, in a directory that holds a copy of the examples. Both the page and the
// examples are passed through edit. docs/contributing/manual.md describes the conventions.
func (d *dev) followPage(t *testing.T, page string, edit *strings.Replacer) {
	dir := t.TempDir()
	read := func(path string) string {
		text, err := os.ReadFile(filepath.Join(repo, path))
		if err != nil {
			t.Fatal(err)
		}
		return edit.Replace(string(text))
	}
	save := func(path, text string) {
		if err := os.WriteFile(filepath.Join(dir, path), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(filepath.Join(dir, "examples"), 0o700); err != nil {
		t.Fatal(err)
	}
	text := read("docs/" + page)
	for _, example := range regexp.MustCompile(`examples/\w+\.yaml`).FindAllString(text, -1) {
		save(example, read(example))
	}
	blocks := codeBlock.FindAllStringSubmatch(text, -1)
	if len(blocks) == 0 {
		t.Fatalf("%s has no commands", page)
	}
	for _, block := range blocks {
		file, body := block[1], block[2]
		if file != "" {
			save(file, body)
			continue
		}
		for line := range strings.Lines(body) {
			if strings.HasPrefix(line, "provisionr dns ds ") {
				// The first key is created in the background, faster than a reader types.
				d.eventually("the zone has a key", time.Minute, func() error {
					_, err := d.try(strings.Fields(line)[1:4]...)
					return err
				})
			}
			d.runLine(t, dir, line)
		}
	}
}

// runLine runs one shell line and checks the exit code and output that its comment states.
func (d *dev) runLine(t *testing.T, dir, line string) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-o", "pipefail", "-c", asksFirst.ReplaceAllString(line, "$0 --yes"))
	cmd.Dir, cmd.WaitDelay = dir, 10*time.Second
	cmd.Env = append(d.env(), "PATH="+binary("")+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	if !strings.Contains(line, " token ") { // Keep credentials out of the log.
		t.Logf("$ %s%s", line, out)
	}
	want := "0"
	if m := statedExit.FindStringSubmatch(line); m != nil {
		want = m[1]
	}
	if got := strconv.Itoa(cmd.ProcessState.ExitCode()); got != want {
		t.Fatalf("%sexit code is %s (%v), want %s", line, got, err, want)
	}
	if m := statedOutput.FindStringSubmatch(line); m != nil && !strings.Contains(string(out), m[1]) {
		t.Errorf("%sthe output lacks %q", line, m[1])
	}
}
