package signin

import (
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// chooseSession maps a person who has signed in through OpenID Connect to the Provisionr user that fits best, and returns a session for
// it. If wanted is set, only the user with that name is considered. It fails if no user matches, or if a failed UserInfo request leaves
// the choice uncertain.
func chooseSession(snapshot *state.Snapshot, who person, wanted string) (*provisionrv1.Token, error) {
	best, err := match(snapshot, who, wanted)
	switch {
	case err != nil:
		return nil, err
	// The claims that the failed UserInfo request would have supplied might match a user, or a different user than best.
	case who.userInfoErr != nil && (best == nil || who.lacksEmailClaims() && emailCouldChange(snapshot, who, wanted, best)):
		return nil, who.errIncompleteClaims()
	case best == nil && wanted != "":
		refusal := who.errNoMatchingUser()
		return nil, errs.New(errs.Denied, "%w", refusal).WithHint("leave out --user, which allows only that user, or %s", errs.HintOf(refusal))
	case best == nil:
		return nil, who.errNoMatchingUser()
	}
	return best, nil
}

// match returns a session for the user that best matches the person, or nil. A User object lists the subjects, email addresses and
// groups that may sign in as that user. Users that list the person directly come before users that list one of the person's groups.
// After that the higher role wins, and then the alphabetically first name.
//
// A disabled user that lists the person directly blocks the sign-in, because otherwise a group would let the person back in.
func match(snapshot *state.Snapshot, who person, wanted string) (best *provisionrv1.Token, err error) {
	for _, tier := range []struct {
		claims   []string
		personal bool
	}{{who.personalClaims(), true}, {who.groupClaims(), false}} {
		for user := range snapshot.Users() {
			name, role, disabled := user.GetMetadata().GetName(), state.HighestRole(user), user.GetSpec().GetDisabled()
			for _, claim := range tier.claims {
				switch {
				// The user does not list this claim.
				case !state.Admits(user, claim):
				case disabled && tier.personal:
					return nil, errs.New(errs.Denied, "cannot sign in as %q: user %s is disabled", who, name).WithHint("ask an admin")
				case !disabled && (wanted == "" || wanted == name) && role > best.GetRole():
					best = &provisionrv1.Token{User: name, Role: role, Session: &provisionrv1.SessionOrigin{Person: who.String(), Claim: claim}}
				}
			}
		}
		if best != nil {
			return best, nil
		}
	}
	return nil, nil
}

// emailCouldChange reports whether the person's email address, which is unknown because the UserInfo request failed, could change the
// result best. That is so if another user lists email addresses and is either disabled or would be preferred.
//
// Unknown groups need no such check. If the groups are unknown, best lists the person directly, and no group match outranks that.
func emailCouldChange(snapshot *state.Snapshot, who person, wanted string, best *provisionrv1.Token) bool {
	byGroup := !slices.Contains(who.personalClaims(), best.GetSession().GetClaim())
	for user := range snapshot.Users() {
		name, role := user.GetMetadata().GetName(), state.HighestRole(user)
		if name == best.GetUser() || len(user.GetSpec().GetOidc().GetEmails()) == 0 {
			continue
		}
		winsTie := role == best.GetRole() && name < best.GetUser()
		outranks := byGroup || role > best.GetRole() || winsTie
		if user.GetSpec().GetDisabled() || wanted == "" && outranks {
			return true
		}
	}
	return false
}
