package render

import (
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// A template on a machine of the pool web lists the pool db. db-2 is being removed and must be left out. Only a machine that is leaving
// itself sees leaving members, and having the same index in another pool does not make web-2 one.
func TestMembersOfAnotherPool(t *testing.T) {
	c := New(&desired.State{
		Machine: &agentv1.MachineComponent{Pool: "web", Index: 2},
		Members: map[string][]*agentv1.Member{"db": {{Name: "db-1", Index: 1}, {Name: "db-2", Index: 2, Leaving: true}, {Name: "db-3", Index: 3}}},
	})
	if got, _, err := c.Template(t.Context(), "/etc/peers", `{{ join (members "db") "," }}`); err != nil || string(got) != "db-1,db-3" {
		t.Errorf("got %q, %v, want db-1,db-3, without the leaving member", got, err)
	}
}
