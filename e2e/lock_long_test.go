//go:build machine && long

package e2e

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/e2e/support/doctest"
)

const lockedPool = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: %s}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  repositories: [%s]
  packages: [app]
  packageLock: %q
  services: [app]
  checks: [{name: answers, tcp: 8080}]
`

// TestPackageLock follows the manual with a package whose repository changes and goes away.
func TestPackageLock(t *testing.T) {
	d, mirrorOff := startDevWithMirror(t)
	lab := serveAptRepo(t, d.subnet.Gateway()+":80")
	publishOnly := func(version string) { lab.publish(lab.app(version, "libapp (= "+version+")"), lab.libapp(version)) }
	serves := func(d *dev, slot, version string) {
		d.t.Helper()
		if got, want := d.appAnswer(slot), "app "+version+" lib "+version; got != want {
			d.t.Fatalf("%s answers %q, want %q", slot, got, want)
		}
	}
	archive := filepath.Join(d.dir, "web-lock.tar")
	publishOnly("1.0")
	d.applyRecipe(fmt.Sprintf(lockedPool, "web", lab.entry(), "auto"))
	first, firstLock := d.packagesOf("web-1"), d.pv(doctest.Args(t, "how-to/pools/lock.md: lock show web")...)
	var second, secondID string

	d.nextStep("a new machine gets the versions that were withdrawn", func(d *dev) {
		publishOnly("2.0")
		d.applyRecipe(strings.Replace(fmt.Sprintf(lockedPool, "unlocked", lab.entry(), ""), "size: 1", "size: 0", 1))
		with, without := d.timeToScale("web", 2), d.timeToScale("unlocked", 1)
		result("ready_with_lock", with.Seconds(), "s", without.Round(time.Millisecond).Seconds())
		serves(d, "unlocked-1", "2.0")
		serves(d, "web-2", "1.0")
		d.expectPackages(first, "web")
		d.pv("delete", "pool", "unlocked", "--yes")
	})
	d.nextStep("updates are reported and not installed", func(d *dev) {
		d.refreshLists("web-2")
		d.exitsWith(2, "provisionr lock update web", "updates", "web-2", "--package", "app")
		d.exitsWith(2, "libapp", doctest.Args(t, "how-to/pools/lock.md: lock update web --dry-run")...)
		d.pv("workflow", "install", "security-updates")
		d.exitsWith(1, "provisionr lock update web", "workflow", "run", "security-updates", "-p", "pool=web")
		d.expectPackages(first, "web")
	})
	d.nextStep("an update reaches every machine", func(d *dev) {
		update := append(doctest.Args(t, "how-to/pools/lock.md: lock update web nginx-light", "nginx-light", "app"), "--yes")
		d.exitsWith(0, "libapp", update...)
		serves(d, "web-1", "2.0")
		serves(d, "web-2", "2.0")
		second, secondID = d.packagesOf("web-1"), d.lockID("web")
		d.expectPackages(second, "web")
		d.exitsWith(0, "nothing to update", update...)
		d.exitsWith(0, secondID, "describe", "pool", "web")
		d.exitsWith(0, secondID, "rollout", "history", "web")
	})

	lab.switchOff()
	mirrorOff.Store(true)
	d.nextStep("a replacement needs no repository", func(d *dev) {
		d.exitsWith(1, "503", "lock", "update", "web", "--yes")
		d.replaceAndWait("web", "web-1")
		d.expectPackages(second, "web")
		d.pv(doctest.Args(t, "how-to/pools/lock.md: lock export", "web-lock.tar", archive)...)
	})
	d.nextStep("undo returns to the earlier versions", func(d *dev) {
		d.undoInPlace("web")
		serves(d, "web-1", "1.0")
		d.expectPackages(first, "web")
		d.exitsWith(0, firstLock, "lock", "show", "web")
	})
	d.nextStep("another cluster takes the lock without any repository", func(d *dev) {
		production, mirrorOff := startDevWithMirror(d.t)
		mirrorOff.Store(true)
		manifest := fmt.Sprintf(lockedPool, "web", lab.entry(), secondID)
		production.exitsWith(1, "lock import", "apply", "--yes", "-f", production.manifest(manifest))
		production.exitsWith(1, "incomplete", "lock", "import", d.write("part.tar", string(read(t, archive)[:1<<20])))
		production.exitsWith(0, secondID, "lock", "import", archive)
		production.applyRecipe(manifest)
		production.expectPackages(second, "web")
	})
}

// TestPackageLockOfPostgreSQL takes the recipe between the two versions of PostgreSQL that Debian offers.
func TestPackageLockOfPostgreSQL(t *testing.T) {
	d, mirrorOff := startDevWithMirror(t)
	d.setSecret("postgres-replication", "0123456789abcdef\n")
	manifest := recipe(t, "postgresql")
	d.applyRecipe(manifest)
	d.pv(psql("postgres-1", "CREATE TABLE t AS SELECT 'replicated' AS word")...)
	// The two pools differ, because only the primary has the program for backups.
	newer, standby := d.packagesOf("postgres-1"), d.packagesOf("postgres-standby-1")
	var older string

	d.nextStep("a version stays after its pin is removed", func(d *dev) {
		d.refreshLists("postgres-1")
		const oldest = "apt-cache madison postgresql-15 | awk 'END {print $3}'"
		version := strings.TrimSpace(d.pv("exec", "postgres-1", "--", "sh", "-ec", oldest))
		primary, _, _ := strings.Cut(manifest, "---\n")
		d.applyRecipe(strings.Replace(primary, "[postgresql-15]", fmt.Sprintf("[{name: postgresql-15, version: %q}]", version), 1))
		if older = d.packagesOf("postgres-1"); older == newer {
			d.t.Fatalf("the test needs a mirror that offers another version of PostgreSQL than %s", version)
		}
		d.applyRecipe(manifest)
		d.expectPackages(older, "postgres")
	})
	d.nextStep("an update brings the security fix", func(d *dev) {
		d.exitsWith(0, "(security)", "lock", "update", "postgres", "postgresql-15", "--security", "--yes")
		d.expectPackages(newer, "postgres")
	})

	mirrorOff.Store(true)
	d.nextStep("undo returns to the earlier version", func(d *dev) {
		d.undoInPlace("postgres")
		d.expectPackages(older, "postgres")
	})
	d.nextStep("new machines need no mirror", func(d *dev) {
		d.timeToScale("postgres-standby", 2)
		d.pv("unprotect", "postgres-standby", "--yes")
		d.replaceAndWait("postgres-standby", "postgres-standby-1")
		d.expectPackages(standby, "postgres-standby")
	})
	d.nextStep("another pool takes the lock", func(d *dev) {
		const reports = "{apiVersion: provisionr/v1, kind: Pool, metadata: {name: reports}, spec: {extends: postgres-standby, size: 1, packageLock: %q}}"
		d.pv("apply", "--yes", "-f", d.manifest(fmt.Sprintf(reports, d.lockID("postgres-standby"))), "--base", d.write("base.yaml", manifest))
		d.expectPackages(standby, "reports")
		d.awaitOutput("replicated", psql("reports-1", "TABLE t")...)
	})
}

// startDevWithMirror starts a cluster whose machines reach no repository while off is true. It bakes no images, so that each
// machine installs its packages itself.
func startDevWithMirror(t testing.TB) (d *dev, off *atomic.Bool) {
	d, off = startDev(t), new(atomic.Bool)
	d.disableBaking()
	d.drainQuickly()
	listener, err := net.Listen("tcp", d.subnet.Gateway()+":0")
	if err != nil {
		t.Fatal(err)
	}
	cache := &url.URL{Scheme: "http", Host: d.subnet.Gateway() + ":3142"}
	relay := &httputil.ReverseProxy{Rewrite: func(*httputil.ProxyRequest) {}, Transport: &http.Transport{Proxy: http.ProxyURL(cache)}}
	serve := func(w http.ResponseWriter, r *http.Request) {
		if off.Load() {
			http.Error(w, "the mirror is switched off", http.StatusServiceUnavailable)
			return
		}
		relay.ServeHTTP(w, r)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(serve)}}
	server.Start()
	t.Cleanup(server.Close)
	const network = `{apiVersion: provisionr/v1, kind: Network, metadata: {name: local},
  spec: {provider: local, cidr: %s, gateway: %s, managed: true, httpProxy: %q}}`
	d.pv("apply", "--yes", "-f", d.manifest(fmt.Sprintf(network, d.subnet.CIDR(), d.subnet.Gateway(), server.URL)))
	return d, off
}

// exitsWith runs the CLI, and expects an exit code and a text in its output.
func (d *dev) exitsWith(code int, text string, args ...string) {
	d.t.Helper()
	if got, out := d.code(args...); got != code || !strings.Contains(out, text) {
		d.t.Errorf("%s exits with %d, want %d and %q:\n%s", args, got, code, text, out)
	}
}

// refreshLists repeats apt-get update until it succeeds, because the agent may be running one too.
func (d *dev) refreshLists(slot string) {
	d.t.Helper()
	d.awaitOutput("", "exec", slot, "--", "apt-get", "-qq", "update")
}

func (d *dev) lockID(pool string) (id string) {
	d.t.Helper()
	if _, err := fmt.Sscanf(d.pv("lock", "show", pool), "packageLock: %q", &id); err != nil {
		d.t.Fatal(err)
	}
	return id
}

func (d *dev) packagesOf(slot string) string {
	d.t.Helper()
	return d.pv("exec", slot, "--", "dpkg-query", "--show")
}

// expectPackages expects that a pool is proven, and that dpkg-query prints the same list on all its machines.
func (d *dev) expectPackages(want, pool string) {
	d.t.Helper()
	d.proven(pool)
	for slot := range d.bySlot(pool) {
		if diff := cmp.Diff(want, d.packagesOf(slot)); diff != "" {
			d.t.Errorf("the packages of %s differ (-want +got):\n%s", slot, diff)
		}
	}
}

func (d *dev) timeToScale(pool string, size int) time.Duration {
	d.t.Helper()
	began := time.Now()
	d.pv("scale", pool, fmt.Sprint(size), "--wait")
	return time.Since(began)
}

func (d *dev) replaceAndWait(pool, slot string) {
	d.t.Helper()
	before := d.bySlot(pool)
	d.pv("machine", "replace", slot, "--yes")
	d.awaitAnother(before[slot], 3*time.Minute)
	d.waitReady(pool, len(before))
}

// undoInPlace undoes a pool's last change, and expects that it keeps its machines.
func (d *dev) undoInPlace(pool string) {
	d.t.Helper()
	before := d.bySlot(pool)
	d.pv("rollout", "undo", pool, "--yes")
	for slot, m := range d.bySlot(pool) {
		if m.Metadata != before[slot].Metadata {
			d.t.Errorf("the undo replaced %s", slot)
		}
	}
}

// nextStep runs a subtest that the later ones build on.
func (d *dev) nextStep(name string, run func(d *dev)) {
	if !d.t.(*testing.T).Run(name, func(t *testing.T) { run(d.in(t)) }) {
		d.t.FailNow()
	}
}
