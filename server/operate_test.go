package server

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// TestDeadMemberPolicy feeds hourly probes to a policy of 90 minutes. A probe has one letter for each of the members a, b, ...:
// V is a voter, N a non-voter and F a voter with a full disk. Lower case means unreachable.
func TestDeadMemberPolicy(t *testing.T) {
	for name, test := range map[string]struct{ probes, want string }{
		"replaced":               {"vVV vVV vVVV", "a"},
		"not replaced":           {"vVV vVV vVV", ""},
		"replacement is behind":  {"vVV vVV vVVN", ""},
		"a voter cannot write":   {"vVVV vVVV vVVF", ""},
		"answered in between":    {"vVVV VVVV vVVV vVVV", ""},
		"non-voter needs no one": {"Vn Vn Vn", "b"},
	} {
		var down outages
		var got []string
		for hour, probe := range strings.Fields(test.probes) {
			var members []*provisionrv1.MemberStatus
			for i, letter := range probe {
				m := &provisionrv1.MemberStatus{Member: memberRow(string(rune('a'+i)), ""), Voter: strings.ContainsRune("VvF", letter)}
				if strings.ContainsRune("VNF", letter) {
					m.Health = state.MemberAlive
				}
				if letter == 'F' {
					m.Fault = "full"
				}
				members = append(members, m)
			}
			now := time.Unix(int64(hour)*3600, 0)
			down = down.updated(members, now)
			got = append(got, down.removable(members, now.Add(-90*time.Minute))...)
		}
		if strings.Join(got, "") != test.want {
			t.Errorf("%s: removes %q, want %q", name, got, test.want)
		}
	}
}

func TestNonVotingMember(t *testing.T) {
	c := newTrio(t)
	a, b := c.join("a"), c.join("b")
	b.stop()
	config := b.config
	config.NonVoting = true
	b = c.start(config) // waits until the vote is gone

	_, err := provisionrv1.NewClusterServiceClient(b.api).RemoveMember(t.Context(), &provisionrv1.RemoveMemberRequest{Name: "a"})
	if !errs.Is(errs.FromRPC(err), errs.Conflict) || a.store.Read().Member("a") == nil {
		t.Errorf("removing the only voter: %v", err)
	}
	b.stop()
	if _, err := provisionrv1.NewClusterServiceClient(a.api).CreateJoinToken(t.Context(), &provisionrv1.CreateJoinTokenRequest{}); err != nil {
		t.Errorf("a write without the non-voter: %v", err)
	}
}

func TestDeadMemberIsRemoved(t *testing.T) {
	c := newTrio(t)
	a := c.join("a")
	c.nonVoting = true
	c.join("b").stop()
	a.stop()
	config := a.config
	config.RemoveDeadAfter = 100 * time.Millisecond
	a = c.start(config)
	c.said("DeadMemberRemoved", "server b")
	c.eventually("b is gone", func() error {
		if slices.Contains(a.node.Servers(), "b") || a.store.Read().SealedKey().GetWrapped()["b"] != nil {
			return errors.New("it is in the Raft configuration or has the data key")
		}
		return nil
	})
}

func TestWarningIsNotRepeated(t *testing.T) {
	a := newTrio(t).join("a")
	var got []string
	for _, message := range []string{"one", "two", "one"} {
		a.raise(t.Context(), warning{"Test", message})
	}
	for e := range a.store.Read().Events(0) {
		if e.GetReason() == "Test" {
			got = append(got, e.GetMessage())
		}
	}
	if !slices.Equal(got, []string{"one", "two"}) {
		t.Errorf("events %q", got)
	}
}

func TestWhatIsWarnedAbout(t *testing.T) {
	now, store := time.Now(), state.New()
	inDays := func(n int) *timestamppb.Timestamp { return timestamppb.New(now.AddDate(0, 0, n)) }
	change(store, func(tx *state.Tx) {
		for name, life := range map[string][2]int{"due": {-85, 5}, "fresh": {-5, 85}, "short": {-1, 1}, "expired": {-91, -1}} {
			tx.Put(&provisionrv1.Token{Metadata: &provisionrv1.Metadata{Name: name, Created: inDays(life[0])}, Expires: inDays(life[1])})
		}
	})
	got := slices.Concat(
		expiryWarnings(store.Read(), []*provisionrv1.AuthorityStatus{{Id: "old", Purpose: "tls", Until: inDays(5)}, {Id: "new", Purpose: "tls"}}, now),
		memberWarnings([]*provisionrv1.MemberStatus{
			{Member: memberRow("a", ""), CertificateExpires: inDays(5)},
			{Member: memberRow("b", ""), CertificateExpires: inDays(15), BackupError: "denied"},
		}, now))
	want := []string{"token due", "authority old", "server a has not renewed", "backups of server b"}
	if !slices.EqualFunc(got, want, func(w warning, part string) bool { return strings.Contains(w.message, part) }) {
		t.Errorf("warnings %q, want %q", got, want)
	}
}
