//go:build machine && long

package e2e

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
)

// release builds a release for this host's architecture and returns its directory.
func release(t *testing.T) string {
	dist := t.TempDir()
	output(t, "make", "-C", repo, "release", "TARGETS=linux/"+runtime.GOARCH, "DIST="+dist)
	return dist
}

// TestInstall tries the files of a release. $PROVISIONR_DIST names one that is already built from this commit.
func TestInstall(t *testing.T) {
	dist := os.Getenv("PROVISIONR_DIST")
	if dist == "" {
		dist = release(t)
	}
	t.Run("reproducible", func(t *testing.T) {
		output(t, "sh", "-c", `cd "$1" && sha256sum --check "$2/SHA256SUMS"`, "sh", release(t), dist)
	})
	t.Run("editor", func(t *testing.T) {
		output(t, "sh", "-ec", `grep -q pkg:npm/%40codemirror/view "$1"/provisionr_*.cdx.json
			tar -xzOf "$1"/provisionr_*.tar.gz --wildcards '*/editor-licenses.txt' | grep -c ^@codemirror/view`, "sh", dist)
	})
	t.Run("rpm", func(t *testing.T) {
		output(t, "sh", "-ec", `rpm --root "$1" --install --nodeps --noscripts "$2"/provisionr-[0-9]*.rpm; "$1/usr/bin/provisionr" version`, "sh", t.TempDir(), dist)
	})
	t.Run("deb", func(t *testing.T) { debianPackages(t, dist) })
	t.Run("demo", func(t *testing.T) {
		root := t.TempDir()
		output(t, "sh", "-c", `dpkg-deb --extract "$1"/provisionr_*.deb "$2"`, "sh", dist, root)
		d := startInstalled(t, root+"/usr/bin/provisionr")
		d.pv("apply", "--yes", "-f", root+"/usr/share/provisionr/examples/zookeeper.yaml")
	})
}

// startInstalled starts a cluster with a server other than the checkout's.
func startInstalled(t *testing.T, program string) *dev {
	d := newDev(t)
	d.server, d.args = program, append([]string{"dev"}, d.own()...)
	t.Cleanup(d.down)
	d.start()
	return d
}

func debianPool(release string) string {
	return fmt.Sprintf(`
apiVersion: provisionr/v1
kind: Pool
metadata: {name: debian%s}
spec:
  size: 1
  os: {distribution: debian, release: "%[1]s"}
  firewall: {rules: [{name: servers, ports: ["7443-7445"], from: [any]}]}
`, release)
}

func debianPackages(t *testing.T, dist string) {
	d := startDev(t)
	d.pv("apply", "--yes", "-f", d.manifest(debianPool("12")+"---"+debianPool("13")))
	d.script(t, `
		dpkg-deb --raw-extract `+dist+`/provisionr_*.deb next && sed -i 's/^Version: /&1:/' next/DEBIAN/control && dpkg-deb -Zgzip -z1 --build next
		for f in next.deb `+dist+`/*.deb $REPO/e2e/testdata/packages.sh `+d.manifest(simulatedLocal)+`; do provisionr cp "$f" all:/srv/ || exit; done`)
	on := func(selector string, command ...string) string {
		return strings.TrimSpace(d.pv(append([]string{"exec", "--timeout=15m", selector}, command...)...))
	}
	t.Log(on("all", "bash", "/srv/packages.sh"))

	on("debian12-1", "provisionr", "server", "setup")
	token := on("debian12-1", "provisionr", "cluster", "join-token")
	on("debian13-1", "provisionr", "server", "setup", "--join", token, "--join-address", d.machines("debian12")[0].Status.Address+":7443")
	if members := on("debian12-1", "provisionr", "cluster", "members"); !strings.Contains(members, "debian13-1") {
		t.Errorf("the members are\n%s", members)
	}
}
