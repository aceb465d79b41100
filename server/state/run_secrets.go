package state

import (
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// runSecretPrefix begins the names of secrets that hold the value of a run's parameter. Users cannot create or delete such a name.
const runSecretPrefix = "given:"

// RunSecretOwner is the annotation of such a secret that names its run.
const RunSecretOwner = "run"

// RunSecretName returns the name of the secret with a parameter's value. The token tells runs apart.
func RunSecretName(parameter, token string) string { return runSecretPrefix + parameter + ":" + token }

// IsRunSecret reports whether a name is one that [RunSecretName] returns.
func IsRunSecret(name string) bool { return strings.HasPrefix(name, runSecretPrefix) }

// RunSecret returns the secret with the value of a parameter and the name of its run, or nil. [Snapshot.Secret] hides it.
func (s *Snapshot) RunSecret(name string) (secret *provisionrv1.Secret, run string) {
	if IsRunSecret(name) {
		secret = s.LastSecret(name)
	}
	return secret, secret.GetMetadata().GetAnnotations()[RunSecretOwner]
}
