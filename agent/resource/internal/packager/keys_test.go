package packager

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/errs"
)

// The messages come from apt 2 and apt 3. apt follows each with "is not signed", but Classify must report the specific problem with the
// key.
func TestSigningKeyErrorsAreExplained(t *testing.T) {
	for stderr, want := range map[string]string{
		"W: GPG error: x: The following signatures couldn't be verified because the public key is not available: NO_PUBKEY 5219CC6721F3EB33":                                             "does not name",
		"W: OpenPGP signature verification failed: x: Sub-process /usr/bin/sqv returned an error code (1), error message is: Missing key 7262299D, which is needed to verify signature.": "does not name",
		"W: Signing key on 7262299D is not bound: because: SHA1 is not considered secure since 2026-02-01T00:00:00Z":                                                                     "too old",
	} {
		err := Classify("read the archive", host.Result{Exit: 100, Stderr: []byte(stderr + "\nE: The repository 'x InRelease' is not signed.\n")})
		if !errs.Is(err, errs.Denied) || !strings.Contains(err.Error(), want) || !strings.Contains(errs.HintOf(err), "signedBy") {
			t.Errorf("%s: got %v, want Denied with %q and a hint about signedBy", stderr, err, want)
		}
	}
}
