package state

import (
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Unconfirmed reports whether a cluster was rebuilt from a snapshot, and no admin has resumed it since. Nothing is known of the
// revocations after the snapshot, so only credentials that were issued since the restore work.
func Unconfirmed(c *provisionrv1.Cluster) bool {
	return c.GetTakeover() != nil && c.GetTakeover().GetConfirmed() == nil
}

// SuspendsToken reports whether a token does not work until the cluster is confirmed: see [Unconfirmed]. That includes every session
// from single sign-on, because the snapshot's users decide who gets one.
func SuspendsToken(c *provisionrv1.Cluster, token *provisionrv1.Token) bool {
	fromSnapshot := token.GetMetadata().GetVersion().GetIncarnation() < c.GetIncarnation()
	return Unconfirmed(c) && (fromSnapshot || token.GetSession().GetClaim() != "")
}

// ErrSuspended returns the error for a credential that does not work until the cluster is confirmed.
func ErrSuspended(credential string) *errs.Error {
	return errs.New(errs.Unauthenticated, "cannot accept %s: the cluster was restored from a snapshot, and access is suspended", credential).
		WithHint("whoever restored it gets in with `provisionr server admin` on its host, and confirms access with `provisionr cluster resume`")
}
