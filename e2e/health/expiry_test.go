//go:build machine

package health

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
	"testing"
	"testing/fstest"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/expirytest"
)

// expiringKeysFormat adds an apt repository and a certificate to the pool. Its arguments are the repository's host and its signing key.
const expiringKeysFormat = checkedPoolManifest +
	`  repositories: [{name: vendor, uris: ["http://%s/"], suites: [stable], components: [main], signedBy: %q}]
  files: [{path: /etc/www.pem, secret: www-tls}]
`

// checkExpiryWarnings gives the pool of TestChecks an apt signing key and a certificate that expire in 20 days. The metrics, the CLI
// and the console must warn of both, and the warnings must end when they are renewed.
func checkExpiryWarnings(t *testing.T, d *harness.Cluster) {
	// The key was created 300 days ago, and expires in 20.
	key := expirytest.NewKey(t, -300, 20)
	serveEmptyRepository(t, d.Subnet.Gateway(), key)
	applyCredentials := func(certificateDays int, key expirytest.Key) {
		file := filepath.Join(t.TempDir(), "www.pem")
		if err := os.WriteFile(file, []byte(expirytest.Certificate(t, "www", "CA", -300, certificateDays)), 0o600); err != nil {
			t.Fatal(err)
		}
		d.CLI("secret", "set", "www-tls", "--from-file", file)
		d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(expiringKeysFormat, d.Subnet.Gateway(), key.Armoured())), "--yes", "--timeout", "5m")
	}
	awaitText := func(source string, read func() string, wanted ...string) {
		d.Eventually(source+" shows "+strings.Join(wanted, " and "), 2*time.Minute, func() error {
			text := read()
			for _, want := range wanted {
				if !strings.Contains(text, want) {
					return fmt.Errorf("%q is not in:\n%s", want, text)
				}
			}
			return nil
		})
	}
	browser := d.SignIn("expiry")
	metrics := func() string { return browser.Get("/metrics") }
	keyWarning, certificateWarning := "key "+key.ID()+" expires on 20", "the certificate expires on 20"

	applyCredentials(20, key)
	// Each of the two machines has two warnings, and stays ready.
	awaitText("/metrics", metrics, `pool_warnings{kind="expiry",pool="app"} 4`, `pool_ready_machines{pool="app"} 2`)
	awaitText("verify", func() string { return d.CLI("verify", "app") }, keyWarning, "in signedBy", certificateWarning, "in the secret www-tls")
	awaitText("status", func() string { return d.CLI("status") }, certificateWarning, "provisionr secret set www-tls")
	awaitText("the console", func() string { return browser.Get("/machines/" + d.Machines("app")[0].Metadata.Name) }, keyWarning, certificateWarning)
	awaitText("events", func() string { return d.CLI("events") }, keyWarning, certificateWarning)

	applyCredentials(300, key.Extended(300))
	awaitText("/metrics", metrics, `pool_warnings{kind="expiry",pool="app"} 0`)
	if events := d.CLI("events"); strings.Count(events, "RenewalNeeded") != 2 {
		t.Errorf("want one event for the key and one for the certificate:\n%s", events)
	}
	d.CLI("apply", "-f", d.WriteManifest(checkedPoolManifest), "--yes", "--timeout", "5m")
}

// serveEmptyRepository serves a signed apt repository without packages until the test ends.
func serveEmptyRepository(t *testing.T, address string, key expirytest.Key) {
	const index = "main/binary-" + runtime.GOARCH + "/Packages"
	release := fmt.Sprintf("Suite: stable\nComponents: main\nDate: %s\nSHA256:\n %x 0 %s\n",
		time.Now().UTC().Format(time.RFC1123), sha256.Sum256(nil), index)
	files := fstest.MapFS{"dists/stable/InRelease": {Data: []byte(key.Sign(release))}, "dists/stable/" + index: {}}
	listener, err := net.Listen("tcp", address+":80")
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.FileServerFS(files)}}
	server.Start()
	t.Cleanup(server.Close)
}
