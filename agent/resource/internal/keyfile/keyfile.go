// Package keyfile finds out when the OpenPGP keys or X.509 certificates in a file stop working. The result is only for warnings: the
// programs that read the file decide what they trust.
package keyfile

import (
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/pki/expiry"
)

// maxFile is the size of the largest file that is searched. A bundle of all public authorities has about 220 KiB.
const maxFile = 1 << 20

// Deadline returns when the keys or certificates in a file expire. It returns the zero Deadline if the file has none or cannot be read.
func Deadline(h *host.Host, path string) expiry.Deadline {
	content, err := conffile.Read(h, path, maxFile)
	if err != nil || len(content) > maxFile {
		return expiry.Deadline{}
	}
	if ForPackages(path) {
		if ring := ParseKeyring(content, time.Now()); len(ring) > 0 {
			return ring.Deadline()
		}
	}
	return expiry.OfCertificates(content)
}

// ForPackages reports whether a path is where apt or dnf keep signing keys. An OpenPGP key elsewhere may have any purpose.
func ForPackages(path string) bool {
	directories := []string{"/etc/apt/keyrings/", "/etc/apt/trusted.gpg.d/", "/usr/share/keyrings/", "/etc/pki/rpm-gpg/"}
	return slices.ContainsFunc(directories, func(dir string) bool { return strings.HasPrefix(path, dir) })
}
