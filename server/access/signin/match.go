package signin

import (
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// choose returns the session of the user that fits a person best, or of the wanted user, or says why there is none.
func choose(snapshot *state.Snapshot, who person, wanted string) (*provisionrv1.Token, error) {
	best, err := match(snapshot, who, wanted)
	switch {
	case err != nil:
		return nil, err
	case who.userInfo != nil && (best == nil || who.emailUnsettled() && emailCouldChange(snapshot, who, wanted, best)):
		return nil, who.incomplete()
	case best == nil && wanted != "":
		refusal := who.unmatched()
		return nil, errs.New(errs.Denied, "%w", refusal).WithHint("leave out --user, which allows only that user, or %s", errs.HintOf(refusal))
	case best == nil:
		return nil, who.unmatched()
	}
	return best, nil
}

// match returns the best session, or nil. Users that name the person come before those that name a group; then the higher role wins,
// then the first name. A disabled user that names the person blocks the sign-in, because otherwise a group would let them back in.
func match(snapshot *state.Snapshot, who person, wanted string) (best *provisionrv1.Token, err error) {
	for _, tier := range []struct {
		claims   []string
		personal bool
	}{{who.own(), true}, {who.shared(), false}} {
		for user := range snapshot.Users() {
			name, role, disabled := user.GetMetadata().GetName(), state.HighestRole(user), user.GetSpec().GetDisabled()
			for _, claim := range tier.claims {
				switch {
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

// emailCouldChange reports whether any verified address would block the person, or make another user the best match. Unknown groups need
// no such check: without them only a user that names the person can have matched, and no group outranks that.
func emailCouldChange(snapshot *state.Snapshot, who person, wanted string, best *provisionrv1.Token) bool {
	byGroup := !slices.Contains(who.own(), best.GetSession().GetClaim())
	for user := range snapshot.Users() {
		name, role := user.GetMetadata().GetName(), state.HighestRole(user)
		if name == best.GetUser() || len(user.GetSpec().GetOidc().GetEmails()) == 0 {
			continue
		}
		outranks := byGroup || role > best.GetRole() || role == best.GetRole() && name < best.GetUser()
		if user.GetSpec().GetDisabled() || wanted == "" && outranks {
			return true
		}
	}
	return false
}
