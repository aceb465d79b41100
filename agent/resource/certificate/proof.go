package certificate

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/effect"
	"github.com/provisionr/provisionr/internal/pki"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var proofs = []prove.Proof{{
	Name: agentv1.Proof_CERTIFICATES, Covers: []string{"certificate"}, Waits: true, Judge: proveCertificates, Patient: true,
	Wanted: func(s *desired.State) bool { return len(s.Pool.GetCertificates()) > 0 },
}}

const (
	expected      = "valid certificates for the machine's names"
	renewalRemedy = "the agent renews it once it reaches a server and, if a service restarts on it, has its turn"
)

// proveCertificates verifies the installed certificates. An expired one fails the proof, even if its renewal only waits for permission
// to restart a service. One that is overdue for renewal yields a warning: a proven verdict with Failure set.
func proveCertificates(ctx context.Context, p *prove.Round) prove.Verdict {
	var wrong []string
	var warning *agentv1.Failure
	for _, c := range p.State.Pool.GetCertificates() {
		leaf, err := loadInstalled(p.Host, c.Path)
		if err == nil {
			err = verify(p.Host, c.Path, leaf, p.State.Machine.GetServiceNames())
		}
		switch {
		case leaf != nil && pki.Expired(leaf, time.Now()):
			return prove.FailedWith(expected, expiryFailure(c.Path, leaf, "expired"))
		case err != nil:
			wrong = append(wrong, c.Path+": "+err.Error())
		case overdue(leaf):
			warning = expiryFailure(c.Path, leaf, "is not renewed and expires")
		}
	}
	seen := prove.Mismatch(expected, wrong, renewalRemedy)
	if len(wrong) == 0 && warning != nil {
		seen.Found, seen.Failure = warning.Cause, warning
	}
	return effect.Certificates(ctx, p, p.UnlessFailing("certificate", seen))
}

func expiryFailure(dir string, leaf *x509.Certificate, verb string) *agentv1.Failure {
	cause := fmt.Sprintf("the certificate in %s %s at %s", dir, verb, leaf.NotAfter.UTC().Format(time.RFC3339))
	return (&converge.Failure{Kind: agentv1.FailureKind_FAILURE_KIND_STEP, Cause: cause, Next: renewalRemedy}).Of("certificate/" + dir)
}

// overdue reports whether less than a quarter of a certificate's lifetime is left.
func overdue(leaf *x509.Certificate) bool {
	return time.Until(leaf.NotAfter) < leaf.NotAfter.Sub(pki.Issued(leaf))/4
}

// loadInstalled loads a directory's certificate as a program would. Its errors quote nothing from the files.
func loadInstalled(h *host.Host, dir string) (*x509.Certificate, error) {
	cert, certErr := conffile.Read(h, dir+"/"+pki.CertFile, maxFile)
	key, keyErr := conffile.Read(h, dir+"/"+pki.KeyFile, maxFile)
	if certErr != nil || keyErr != nil {
		return nil, errors.New("the key or the certificate cannot be read")
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, errors.New("the key and the certificate do not match")
	}
	return pair.Leaf, nil
}

// verify checks a certificate against the authorities beside it, and that it has all names.
func verify(h *host.Host, dir string, leaf *x509.Certificate, names []string) error {
	roots := x509.NewCertPool()
	if bundle, err := conffile.Read(h, dir+"/"+pki.RootsFile, maxFile); err != nil || !roots.AppendCertsFromPEM(bundle) {
		return errors.New("the authorities cannot be read")
	}
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots}); err != nil {
		return err
	}
	if i := slices.IndexFunc(names, func(name string) bool { return leaf.VerifyHostname(name) != nil }); i >= 0 {
		return fmt.Errorf("the certificate is not valid for %s", names[i])
	}
	return nil
}
