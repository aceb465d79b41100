package event

import (
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestWhoSeesAnEventDoesNotDependOnItsMessage(t *testing.T) {
	for name, c := range map[string]struct {
		event  *provisionrv1.Event
		hidden bool
	}{
		"a pool's event":             {PoolCreated.New("web", "user ann"), false},
		"a deleted zone":             {Deleted.New("zone", "lab", "user ann"), false},
		"a deleted user":             {Deleted.New("user", "ann", "zone lab was deleted"), true},
		"a deleted token":            {Deleted.New("token", "ci", "zone lab was deleted"), true},
		"a deletion of a new kind":   {Deleted.New("passkey", "ann", "zone lab was deleted"), true},
		"a deletion with no subject": {&provisionrv1.Event{Reason: "Deleted", Message: "zone lab was deleted"}, true},
		"an undeclared event":        {&provisionrv1.Event{Reason: "SessionBegun", Pool: "web"}, true},
	} {
		if got := ForAdmins(c.event); got != c.hidden {
			t.Errorf("%s: ForAdmins = %t, want %t", name, got, c.hidden)
		}
	}
}

func TestEventsAboutUsersAndCredentialsAreForAdmins(t *testing.T) {
	for reason := range table {
		private := strings.Contains(reason, "User") || strings.Contains(reason, "Token") ||
			reason == "CertificateIssued" || reason == "CertificateRevoked"
		if private && !ForAdmins(&provisionrv1.Event{Reason: reason}) {
			t.Errorf("viewers see %s", reason)
		}
	}
}

func TestViewersGetNoPartOfTheMessageOfARestore(t *testing.T) {
	stored := SnapshotRestored.New("ann is back")
	if got := Redacted(stored); strings.Contains(got.String(), "ann") || !SnapshotRestored.Is(got) {
		t.Errorf("viewers get %v, want the event without the user's name", got)
	}
	if stored.Message != "ann is back" {
		t.Errorf("the stored event has become %v", stored)
	}
}
