//go:build machine

package e2e

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// fullCertificates checks a machine's certificate with OpenSSL, against the bundle that users outside get.
func (d *dev) fullCertificates(t *testing.T) {
	const dir = "/etc/full-tls/"
	if got, want := d.pv("exec", "full-1", "--", "cat", dir+"ca.pem"), d.pv(doctest.Args(t, "how-to/servers/keys.md: cluster services-ca")...); got != want {
		t.Errorf("ca.pem is %q, want %q", got, want)
	}
	const script = "cd " + dir + `; stat -c '%a %U' key.pem
		for name in full-1 full worker.role $(hostname -f) localhost; do
			openssl verify -x509_strict -purpose sslserver -CAfile ca.pem -verify_hostname $name cert.pem
		done`
	if got, want := d.pv("exec", "full-1", "--", "sh", "-ec", script), "600 www-data\n"+strings.Repeat("cert.pem: OK\n", 5); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// rotateServices checks that a rotation begins by adding an authority to the bundle.
func (d *dev) rotateServices(t *testing.T) {
	d.pv(append(doctest.Args(t, "how-to/servers/keys.md: cluster rotate-authority services"), "--yes")...)
	if n := strings.Count(d.pv("cluster", "services-ca"), "BEGIN CERTIFICATE"); n != 2 {
		t.Errorf("the bundle has %d authorities, want 2", n)
	}
}
