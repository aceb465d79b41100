package lock

import (
	"encoding/hex"
	"slices"
	"strings"

	"github.com/ProtonMail/go-crypto/openpgp/clearsign"

	"github.com/provisionr/provisionr/internal/machine/debindex"
	"github.com/provisionr/provisionr/internal/manifest/spec"
)

// release is a Release file (https://wiki.debian.org/DebianRepository/Format). Its text is exactly what the signature covers.
type release struct{ text, signature []byte }

// parseRelease reads a Release file with its signature, or an InRelease file if the signature is empty.
func parseRelease(file, signature []byte) release {
	if len(signature) > 0 {
		return release{file, signature}
	}
	block, _ := clearsign.Decode(file)
	if block == nil {
		return release{}
	}
	return release{block.Bytes, file}
}

func (r release) field(name string) string { return debindex.Field(r.text, name) }

// hasPackageList reports whether a checksum field, such as SHA256, has an entry with the given digest for a Packages file. The lists of
// debian-installer are ignored.
func (r release) hasPackageList(field string, digest []byte) bool {
	want := hex.EncodeToString(digest)
	for line := range strings.Lines(r.field(field)) {
		f := strings.Fields(line) // digest, size, path
		if len(f) != 3 || !strings.EqualFold(f[0], want) {
			continue
		}
		if path := f[2]; strings.HasSuffix(path, "Packages") && !strings.Contains(path, "debian-installer/") {
			return true
		}
	}
	return false
}

// belongsToRelease reports whether the suite belongs to a release of a distribution, as bookworm-security does to Debian 12.
func (r release) belongsToRelease(distribution, number string) bool {
	codename, _, _ := strings.Cut(r.field("Codename"), "-")
	major, _, _ := strings.Cut(r.field("Version"), ".")
	return number != "" && slices.Contains([]string{spec.ReleaseNumber(distribution, codename), r.field("Version"), major}, number)
}

// isSuite reports whether the Release file may belong to a suite that a manifest names. The match is loose, because a flat repository's
// suite is only a directory, and some vendors' Release files give only a part of the suite's name, or no name.
func (r release) isSuite(suite string) bool {
	names := strings.Fields(r.field("Suite") + " " + r.field("Codename"))
	if len(names) == 0 || strings.HasSuffix(suite, "/") {
		return true
	}
	return slices.ContainsFunc(names, func(name string) bool { return strings.Contains(suite, name) })
}
