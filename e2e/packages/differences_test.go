//go:build machine

package packages

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

const withFlatRepositories = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: %d
  os: {distribution: debian, release: "12"}
  bake: false
  packageLock: none # Only the machines of an unlocked pool can differ.
  repositories: [{name: lab, uris: [%q], suites: [/, ./other/], signedBy: %q}]
  packages: [app]
  services: [app]
`

// publishFlat offers one version of app and libapp in two flat repositories: at the root, and in the directory other.
func (r *aptRepo) publishFlat(version string) {
	r.publish(r.app(version, "libapp"), r.libapp(version))
	files := maps.Clone(*r.files.Load())
	index := files["dists/stable/main/binary-"+runtime.GOARCH+"/Packages"]
	release := fmt.Sprintf("Date: %s\nSHA256:\n %x %d Packages\n", time.Now().UTC().Format(time.RFC1123), sha256.Sum256(index.Data), len(index.Data))
	for _, dir := range []string{"", "other/"} {
		files[dir+"Packages"], files[dir+"InRelease"] = index, &fstest.MapFile{Data: []byte(r.key.Sign(release))}
	}
	r.files.Store(&files)
}

// TestMachinesDiffer grows a pool without a package lock after a new version is published, so that its two machines get different
// versions. The CLI and the console must report the difference, and suggest a command that removes it. The test also covers a flat apt
// repository whose URL has a port.
func TestMachinesDiffer(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	r := serveAptRepo(t, d.Subnet.Gateway()+":8099")
	for i, version := range []string{"1.0", "2.0"} {
		r.publishFlat(version)
		d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(withFlatRepositories, i+1, r.url, r.key.Armoured())), "--yes", "--timeout", "5m")
	}
	d.WaitReady("web", 2)
	verified, browser := d.CLI("verify", "web"), d.SignIn("differences")
	for _, output := range []string{verified, d.CLI("status"), browser.Get("/pools/web/proofs")} {
		if !strings.Contains(output, "libapp: 1.0 on web-1, 2.0 on web-2") || !strings.Contains(output, "packages=app=2.0,libapp=2.0") {
			t.Fatalf("the difference or its command is missing:\n%s", output)
		}
	}

	for _, command := range regexp.MustCompile(`workflow (install|run) [^&\n]+`).FindAllString(verified, -1) {
		d.CLI(strings.Fields(command)...)
	}
	if out, answer := d.CLI("verify", "web"), appAnswer(d, "web-1"); strings.Contains(out, "differ") || answer != "app 2.0 lib 2.0" {
		t.Errorf("want version 2.0 and no difference after the suggested command; web-1 answers %q, and verify says:\n%s", answer, out)
	}

	// When the repository fails and the daily refresh of the package lists is due, `updates` must report the state as unknown.
	r.switchOff()
	d.CLI("exec", "web-1", "--", "touch", "-d", "2 days ago", "/var/lib/provisionr-agent/apt-updated", "/var/lib/provisionr-agent/apt-answer")
	d.Eventually("updates answers unknown", 4*time.Minute, func() error {
		out, err := d.TryCLI("updates", "web-1", "--package", "app")
		if err == nil || !strings.Contains(out, "unknown") || !strings.Contains(out, "cannot fetch the package lists") {
			return fmt.Errorf("%v:\n%s", err, out)
		}
		return nil
	})
}
