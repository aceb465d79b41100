//go:build machine && long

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

// release returns the directory of a release for Linux, which is kept in bin/ until a source file or the commit changes.
// $PROVISIONR_DIST names one to use instead.
func release(t *testing.T) string {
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

// installation is a server on a host of a site, with the pool of metal.
type installation struct {
	site *site
	host siteHost
	// program starts the command line on that host.
	program string
	// spec holds further lines of the pool's spec.
	spec    string
	machine siteHost
}

func (i *installation) pv(args string) string {
	i.site.t.Helper()
	return i.site.on(i.host, i.program+" "+args)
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

// apply applies the pool with a message of the day.
func (i *installation) apply(motd, flags string) {
	i.site.t.Helper()
	manifest := strings.Replace(i.site.first.Subnet.Fill(harness.StaticPoolManifest), "{{ .Machine.FQDN }}", motd, 1) + i.spec
	i.pv("apply --yes -f - " + flags + " <<'END'\n" + manifest + "\nEND")
}

// adopt creates the pool, has a machine join it, and waits until that is proven.
func (i *installation) adopt(machine siteHost, address string) {
	i.site.t.Helper()
	i.machine = machine
	i.apply("adopted", "--no-wait")
	i.site.on(machine, i.await("machine adopt db-1 --address "+address+" 2>/dev/null"))
	i.pv("wait pool/db --timeout 15m")
	i.proven("adopted")
}

// change shows that the server still has the machine: its agent connects, and a change arrives and is proven.
func (i *installation) change() {
	i.site.t.Helper()
	i.await("exec db-1 -- true")
	motd := rand.Text()
	i.apply(motd, "--timeout 10m")
	i.proven(motd)
}

// operateFrom takes the administrator's credentials to another host, whose command line is used from now on.
func (i *installation) operateFrom(host siteHost) {
	const admin = "/var/lib/provisionr/admin"
	i.site.on(host, "echo "+i.site.on(i.host, "tar -czP "+admin+" | base64 -w0")+" | base64 -d | tar -xzP")
	i.host, i.program = host, "PROVISIONR_CONFIG="+admin+"/config.yaml provisionr"
}

// proven asks the server, and then the machine itself.
func (i *installation) proven(motd string) {
	i.site.t.Helper()
	i.await("verify db")
	i.site.on(i.machine, "tree --version")
	i.site.prints(i.machine, "cat /etc/motd", motd)
}

func (s *site) prints(host siteHost, line, want string) {
	s.t.Helper()
	if got := s.on(host, line); got != want {
		s.t.Errorf("%s prints %q, want %q", line, got, want)
	}
}

// put copies a text file of the checkout to the same path below root's home on a host.
func (s *site) put(host siteHost, path string) {
	s.on(host, fmt.Sprintf("install -D /dev/stdin %s <<'END OF FILE'\n%sEND OF FILE", path,
		harness.ReadFile(s.t, filepath.Join(harness.RepoRoot, path))))
}

// resolves asks the DNS server at an address and port for the pool's machine.
func (s *site) resolves(address, port, want string) {
	s.t.Helper()
	for _, protocol := range []string{"+notcp", "+tcp"} {
		if got := harness.RunOnHost(s.t, "dig", "+short", "+time=30", protocol, "-p", port, "@"+address, "db-1.provisionr.internal"); got != want {
			s.t.Errorf("dig %s prints %q, want %s", protocol, got, want)
		}
	}
}
