package spec

import (
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// checkServiceCertificates checks the directories of a pool's certificates. checkPaths finds their collisions with other entries.
func checkServiceCertificates(d *document, spec *provisionrv1.PoolSpec) {
	generated := generatedPaths(spec)
	for i, c := range spec.Certificates {
		checkPath(d, join(at("spec.certificates", i), "path"), c.Path, generated)
	}
}

// claimCertificates claims the files of each certificate. Its directory may be declared elsewhere, for its owner and mode.
func claimCertificates(spec *provisionrv1.PoolSpec, put func(where, file, what string, leaf bool)) {
	for i, c := range spec.Certificates {
		for _, file := range pki.ServiceFiles(c.Path) {
			put(at("spec.certificates", i), file, "a file", true)
		}
	}
}
