package cluster

import (
	"strings"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// TestDeadMemberPolicy feeds hourly probes to a policy of 90 minutes. A probe has one letter for each of the members a, b, ...:
// V is a voter, N a non-voter and F a voter with a full disk. Lower case means unreachable.
// Safeguard: A dead voter is removed automatically only if three healthy voters remain.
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
