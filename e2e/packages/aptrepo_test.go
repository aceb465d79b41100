//go:build machine

package packages

import (
	"crypto/sha256"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/expirytest"
)

// aptRepo is a signed apt repository that a test fills, changes and switches off.
type aptRepo struct {
	t   testing.TB
	url string
	key expirytest.Key
	// files is what the repository serves, or nil while it is switched off.
	files atomic.Pointer[fstest.MapFS]
}

// serveAptRepo serves a repository at an address, such as port 80 of a cluster's gateway, until the test ends.
func serveAptRepo(t testing.TB, address string) *aptRepo {
	t.Helper()
	listener, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	r := &aptRepo{t: t, url: "http://" + strings.TrimSuffix(address, ":80") + "/", key: expirytest.NewKey(t, -300, expirytest.Never)}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: r}}
	server.Start()
	t.Cleanup(server.Close)
	return r
}

func (r *aptRepo) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	files := r.files.Load()
	if files == nil {
		http.Error(w, "the repository is switched off", http.StatusServiceUnavailable)
		return
	}
	http.FileServerFS(files).ServeHTTP(w, req)
}

// entry returns the repository as an item of a pool's repositories.
func (r *aptRepo) entry() string {
	return fmt.Sprintf("{name: lab, uris: [%q], suites: [stable], components: [main], signedBy: %q}", r.url, r.key.Armoured())
}

// publish switches the repository on, with exactly these packages.
func (r *aptRepo) publish(packages ...testDeb) {
	const indexPath = "main/binary-" + runtime.GOARCH + "/Packages"
	files := fstest.MapFS{}
	var index []byte
	for _, p := range packages {
		// Name the file after its hash, because the local provider's proxy caches packages by URL, even across tests.
		sum := sha256.Sum256(p.content)
		name := fmt.Sprintf("pool/%x.deb", sum)
		files[name] = &fstest.MapFile{Data: p.content}
		index = fmt.Appendf(index, "%sFilename: %s\nSize: %d\nSHA256: %x\n\n", p.control, name, len(p.content), sum)
	}
	release := fmt.Sprintf("Origin: lab\nSuite: stable\nComponents: main\nArchitectures: %s\nDate: %s\nSHA256:\n %x %d %s\n",
		runtime.GOARCH, time.Now().UTC().Format(time.RFC1123), sha256.Sum256(index), len(index), indexPath)
	files["dists/stable/"+indexPath] = &fstest.MapFile{Data: index}
	files["dists/stable/InRelease"] = &fstest.MapFile{Data: []byte(r.key.Sign(release))}
	r.files.Store(&files)
}

// switchOff makes every request fail until the next publish.
func (r *aptRepo) switchOff() { r.files.Store(nil) }

// testDeb is a built package.
type testDeb struct {
	control string
	content []byte
}

// build builds a Debian package. files maps relative paths to contents, and a file that begins with #! is made executable.
func (r *aptRepo) build(name, version, depends string, files map[string]string) testDeb {
	r.t.Helper()
	control := fmt.Sprintf("Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: Lab <lab@example.org>\nDescription: test\n", name, version)
	if depends != "" {
		control += "Depends: " + depends + "\n"
	}
	tree := fstest.MapFS{"DEBIAN/control": {Data: []byte(control)}}
	for path, content := range files {
		tree[path] = &fstest.MapFile{Data: []byte(content)}
		if strings.HasPrefix(content, "#!") {
			tree[path].Mode = 0o755
		}
	}
	dir := filepath.Join(r.t.TempDir(), name)
	if err := os.CopyFS(dir, tree); err != nil {
		r.t.Fatal(err)
	}
	harness.RunOnHost(r.t, "dpkg-deb", "--root-owner-group", "-Zgzip", "--build", dir)
	content, err := os.ReadFile(dir + ".deb")
	if err != nil {
		r.t.Fatal(err)
	}
	return testDeb{control, content}
}

// libapp builds the package of a Perl library that returns its own version.
func (r *aptRepo) libapp(version string) testDeb {
	return r.build("libapp", version, "", map[string]string{"usr/share/libapp/version.pl": "'" + version + "';\n"})
}

// app returns a daemon that answers on port 8080 with the versions that it has loaded, such as "app 1.0 lib 1.0". It must depend on
// libapp. If its version contains "broken", it does not start. Its scripts are those that debhelper writes.
func (r *aptRepo) app(version, depends string) testDeb {
	return r.build("app", version, depends, map[string]string{
		"usr/bin/app": `#!/usr/bin/perl
use IO::Socket::INET;
$SIG{PIPE} = 'IGNORE';
my ($app, $lib) = ('` + version + `', require '/usr/share/libapp/version.pl');
die 'this version is broken' if $app =~ /broken/;
my $server = IO::Socket::INET->new(LocalPort => 8080, Listen => 9, ReuseAddr => 1) or die;
while (my $client = $server->accept) {
	while (<$client>) { last if /^\r?$/ }
	print $client "HTTP/1.0 200 OK\r\n\r\napp $app lib $lib\n";
}
`,
		"lib/systemd/system/app.service": "[Service]\nUser=app\nExecStart=/usr/bin/app\n[Install]\nWantedBy=multi-user.target\n",
		"DEBIAN/postinst": `#!/bin/sh
getent passwd app >/dev/null || useradd --system app
deb-systemd-helper enable app.service
systemctl daemon-reload
if [ -n "$2" ]; then action=restart; else action=start; fi
deb-systemd-invoke $action app.service || true
`,
		"DEBIAN/prerm": "#!/bin/sh\n[ \"$1\" != remove ] || deb-systemd-invoke stop app.service || true\n",
	})
}

// appAnswer returns what the daemon of the package app answers on a machine.
func appAnswer(d *harness.Cluster, slot string) string {
	d.T.Helper()
	return strings.TrimSpace(d.CLI("exec", slot, "--", "bash", "-ec", "exec 3<>/dev/tcp/127.0.0.1/8080; echo >&3; tail -1 <&3"))
}
