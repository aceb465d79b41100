package prove_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/download"
	"github.com/provisionr/provisionr/agent/resource/file"
	"github.com/provisionr/provisionr/agent/resource/repo"
	"github.com/provisionr/provisionr/e2e/support/expirytest"
	"github.com/provisionr/provisionr/e2e/support/provetest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Three certificates expire in 10, 20 and 40 days from 2000-01-01, where synctest's clock starts. The files are as desired, so their
// proof succeeds, but it carries a warning in its Failure field. The earliest certificate is the cause, the second is evidence, and the
// third is not due yet.
func TestProofHoldsAndNamesTheEarliestExpiryFirst(t *testing.T) {
	w, s := provetest.New(t, file.Kind.Proofs...), provetest.State()
	synctest.Test(t, func(t *testing.T) {
		for name, days := range map[string]int{"later": 20, "first": 10, "fine": 40} {
			w.Write(t, name, expirytest.Certificate(t, "www", "CA", -300, days))
			s.Pool.Files = append(s.Pool.Files, &agentv1.File{Path: "/" + name, Source: &agentv1.File_Secret{Secret: name}})
		}
		want := &agentv1.Failure{
			Kind: agentv1.FailureKind_FAILURE_KIND_EXPIRY, Subject: "file//first", Cause: "the certificate expires on 2000-01-11 at 00:00 UTC",
			Next: "store a renewed one in the secret first", Command: "provisionr secret set first --from-file FILE",
			Evidence: []string{"file//later: the certificate expires on 2000-01-21 at 00:00 UTC; store a renewed one in the secret later"},
		}
		got := w.Own(t.Context(), s)[0]
		if diff := cmp.Diff(want, got.Failure, protocmp.Transform()); diff != "" || got.State != agentv1.ProofState_PROOF_STATE_PROVEN {
			t.Errorf("the proof is %s (-want +got):\n%s", got.State, diff)
		}
	})
}

// A signing key that was created 300 days ago and expires in 5 days causes a warning, whether a dnf repository or a download installs
// it.
func TestKeysOfDnfAndOfDownloadsAreWatched(t *testing.T) {
	w, s := provetest.New(t, slices.Concat(repo.Kind.Proofs, download.Kind.Proofs)...), provetest.State()
	s.Machine.Os.Distribution = "rocky"
	s.Pool.Repositories = []*agentv1.Repository{{Name: "vendor"}}
	s.Pool.Downloads = []*agentv1.Download{{Path: "/etc/pki/rpm-gpg/other"}}
	key := expirytest.NewKey(t, -300, 5).Armoured()
	w.Write(t, "etc/pki/rpm-gpg/provisionr-vendor.asc", key)
	w.Write(t, "etc/pki/rpm-gpg/other", key)
	got := w.Own(t.Context(), s)
	if got[0].Failure.GetSubject() != "repository/vendor" || got[1].Failure.GetSubject() != "download//etc/pki/rpm-gpg/other" {
		t.Errorf("got %v, want an expiry warning for each key", got)
	}
}

// A panic while reading expiry dates loses only the warning, and does not fail the proof.
func TestPanicOverAKeyLeavesTheProofAlone(t *testing.T) {
	proof := file.Kind.Proofs[0]
	proof.Expiries = func(*prove.Round) []prove.Expiry { panic("a strange key") }
	if got := provetest.New(t, proof).Own(t.Context(), provetest.State())[0]; got.State != agentv1.ProofState_PROOF_STATE_PROVEN {
		t.Errorf("got %v, want it proven", got)
	}
}
