package state

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestLosesSSHIgnoresTheCaseOfEmails(t *testing.T) {
	admin := func(email string) *provisionrv1.User {
		match := &provisionrv1.OidcMatch{Emails: []string{email}}
		return &provisionrv1.User{Spec: &provisionrv1.UserSpec{Role: provisionrv1.Role_ROLE_ADMIN, Oidc: match}}
	}
	for email, want := range map[string]bool{"ann@example.com": false, "bob@example.com": true} {
		if got := LosesSSH(admin("Ann@example.com"), admin(email)); got != want {
			t.Errorf("after a change to %s: LosesSSH = %t, want %t", email, got, want)
		}
	}
}

func TestOnlyRemovingASignInLosesSSH(t *testing.T) {
	admin := func(match *provisionrv1.OidcMatch) *provisionrv1.User {
		return &provisionrv1.User{Spec: &provisionrv1.UserSpec{Role: provisionrv1.Role_ROLE_ADMIN, Oidc: match}}
	}
	for _, match := range []*provisionrv1.OidcMatch{{Groups: []string{"ops"}}, {Subjects: []string{"1234"}}, {Emails: []string{"ann@example.com"}}} {
		with, without := admin(match), admin(nil)
		if removed, added := LosesSSH(with, without), LosesSSH(without, with); !removed || added {
			t.Errorf("%v: LosesSSH = %t if it is removed and %t if it is added, want true and false", match, removed, added)
		}
	}
}
