//go:build machine

package servers

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// releaseDir builds a release for Linux and returns its directory. The build is cached in bin/ until a source file or the commit
// changes. $PROVISIONR_DIST names an existing release to use instead.
func releaseDir(t *testing.T) string {
	if dist := os.Getenv("PROVISIONR_DIST"); dist != "" {
		return dist
	}
	const inputs = `cd "$0" && { go version; git rev-parse HEAD; tools/sources . | xargs -0 sha256sum; } 2>&1 | sha256sum`
	dist := filepath.Join(harness.Binary("dist"), harness.RunOnHost(t, "sh", "-c", inputs, harness.RepoRoot)[:16])
	if _, err := os.Stat(filepath.Join(dist, "SHA256SUMS")); err == nil { // It is written last.
		return dist
	}
	if err := os.RemoveAll(filepath.Dir(dist)); err != nil {
		t.Fatal(err)
	}
	buildRelease(t, dist)
	return dist
}

func buildRelease(t *testing.T, dist string) {
	harness.RunOnHost(t, "make", "-C", harness.RepoRoot, "release", "TARGETS=linux/amd64 linux/arm64", "DIST="+dist)
}

// installation is a server that was installed from a release's package or image. Tests check that it works by having it manage the pool
// "db", which has one adopted machine.
type installation struct {
	site *site
	host siteHost
	// program is the shell command that runs the CLI on host.
	program string
	// spec contains further lines of the pool's spec.
	spec    string
	machine siteHost
}

func (i *installation) runCLI(args string) string {
	i.site.t.Helper()
	return i.site.runOn(i.host, i.program+" "+args)
}

// await repeats a command until it succeeds, and returns what it prints.
func (i *installation) await(args string) (out string) {
	i.site.t.Helper()
	i.site.Eventually(args, 5*time.Minute, func() (err error) {
		if out, err = i.host.TryShell(i.site.t, i.program+" "+args); err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
	return out
}

// apply applies the pool, with motd as the content of /etc/motd.
func (i *installation) apply(motd, flags string) {
	i.site.t.Helper()
	manifest := strings.Replace(i.site.network.Subnet.Fill(harness.StaticPoolManifest), "{{ .Machine.FQDN }}", motd, 1) + i.spec
	i.runCLI("apply --yes -f - " + flags + " <<'END'\n" + manifest + "\nEND")
}

// adopt creates the pool, has a machine join it, and waits until the machine is proven.
func (i *installation) adopt(machine siteHost, address string) {
	i.site.t.Helper()
	i.machine = machine
	i.apply("adopted", "--no-wait")
	i.site.runOn(machine, i.await("machine adopt db-1 --audit=false --address "+address+" 2>/dev/null"))
	i.runCLI("wait pool/db --timeout 15m")
	i.expectProven("adopted")
}

// expectChangeArrives checks that the server still manages the machine: its agent connects, and a change arrives and is proven.
func (i *installation) expectChangeArrives() {
	i.site.t.Helper()
	i.await("exec db-1 -- true")
	motd := rand.Text()
	i.apply(motd, "--timeout 10m")
	i.expectProven(motd)
}

// operateFrom copies the administrator's credentials to another host, and makes later commands use that host's CLI.
func (i *installation) operateFrom(host siteHost) {
	const admin = "/var/lib/provisionr/admin"
	i.site.runOn(host, "echo "+i.site.runOn(i.host, "tar -czP "+admin+" | base64 -w0")+" | base64 -d | tar -xzP")
	i.host, i.program = host, "PROVISIONR_CONFIG="+admin+"/config.yaml provisionr"
}

// expectProven waits until `verify` succeeds, and then checks the package and /etc/motd directly on the machine.
func (i *installation) expectProven(motd string) {
	i.site.t.Helper()
	i.await("verify db")
	i.site.runOn(i.machine, "tree --version")
	i.site.expectOn(i.machine, "cat /etc/motd", motd)
}

func (s *site) expectOn(host siteHost, line, want string) {
	s.t.Helper()
	if got := s.runOn(host, line); got != want {
		s.t.Errorf("%s prints %q, want %q", line, got, want)
	}
}

// copyTo copies a text file of the checkout to the same path below root's home on a host.
func (s *site) copyTo(host siteHost, path string) {
	s.runOn(host, fmt.Sprintf("install -D /dev/stdin %s <<'END OF FILE'\n%sEND OF FILE", path,
		harness.ReadFile(s.t, filepath.Join(harness.RepoRoot, path))))
}

// expectResolves checks that the DNS server at an address and port resolves db-1 to want, over UDP and TCP.
func (s *site) expectResolves(address, port, want string) {
	s.t.Helper()
	for _, protocol := range []string{"+notcp", "+tcp"} {
		if got := harness.RunOnHost(s.t, "dig", "+short", "+time=30", protocol, "-p", port, "@"+address, "db-1.provisionr.internal"); got != want {
			s.t.Errorf("dig %s prints %q, want %s", protocol, got, want)
		}
	}
}
