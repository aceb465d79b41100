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
		// In these four cases, a has been unreachable for two hours at the last probe. Only in the first do three healthy voters remain.
		"replaced":              {probes: "vVV vVV vVVV", want: "a"},
		"not replaced":          {probes: "vVV vVV vVV"},
		"replacement is behind": {probes: "vVV vVV vVVN"},
		"a voter cannot write":  {probes: "vVVV vVVV vVVF"},
		// One successful probe restarts the 90 minutes.
		"answered in between": {probes: "vVVV VVVV vVVV vVVV"},
		// Removing a non-voter cannot affect the majority.
		"dead non-voter": {probes: "Vn Vn Vn", want: "b"},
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
