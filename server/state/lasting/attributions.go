package lasting

import (
	"slices"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Identity returns a value that changes when the object of an attribution is deleted or replaced. An attribution records that a user
// has created or seen something, such as a token or a password. Identity is empty for information that the user has only seen, because
// the cluster cannot know when that stops being useful.
func Identity(s *state.Snapshot, a *raftlogv1.Attribution) string {
	switch a.Kind {
	case Token:
		return s.Token(a.Name).GetMetadata().GetUid()
	case Certificate, SignIn:
		return s.User(a.Subject).GetMetadata().GetUid()
	case User:
		return s.User(a.Name).GetMetadata().GetUid()
	case VpnPeer:
		return s.VpnPeer(a.Name).GetSpec().GetPublicKey()
	case Secret:
		return s.Secret(a.Name).GetMetadata().GetUid()
	case Workflow:
		return s.Workflow(a.Name).GetMetadata().GetUid()
	}
	return ""
}

// InForce reports whether the thing that an attribution names still exists and works.
func InForce(s *state.Snapshot, a *raftlogv1.Attribution, now time.Time) bool {
	expired := a.Expires != nil && !now.Before(a.Expires.AsTime())
	if expired || a.Identity != Identity(s, a) {
		return false
	}
	switch a.Kind {
	case Certificate:
		authority := s.Authority(a.Authority)
		return authority != nil && authority.State != "retired" && s.Revocation(state.RevokedSerial(a.Name)) == nil
	case SignIn:
		return state.Admits(s.User(a.Subject), a.Name)
	case Secret: // An undo can bring back any revision that is kept.
		return s.SecretAt(a.Name, revisionOf(a)) != nil
	case Server:
		return s.Member(a.Name) != nil
	}
	return true
}

// Shrinks reports whether a change to a user removes a permission or a way to sign in. Pass nil for a user who does not exist.
func Shrinks(before, after *provisionrv1.User) bool {
	removed := func(claim string) bool { return !state.Admits(after, claim) }
	return !state.RightsOf(after).Covers(state.RightsOf(before)) || slices.ContainsFunc(state.SignInClaims(before), removed)
}
