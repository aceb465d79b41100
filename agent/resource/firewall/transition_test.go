package firewall

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// allowing returns a firewall with a rule for each TCP port.
func allowing(ports ...uint32) *agentv1.Firewall {
	f := &agentv1.Firewall{Enabled: true}
	for _, p := range ports {
		f.Rules = append(f.Rules, rule(fmt.Sprint("port-", p), "tcp", [][2]uint32{{p, p}}, []string{"0.0.0.0/0"}, nil))
	}
	return f
}

func TestPortsFollowTheServices(t *testing.T) {
	web := []string{"web.service"}
	waits, starting := starts.Progress{Unfinished: web}, starts.Progress{Starting: web}
	done, rejects := starts.Progress{}, starts.Progress{Unfinished: web, TakenBack: web}
	metricsRejects := starts.Progress{Unfinished: []string{"metrics.service"}, TakenBack: []string{"metrics.service"}}
	unitsOn := func(r *agentv1.FirewallRule) []string {
		return map[uint32][]string{8080: web, 5432: {"db.service"}, 9100: {"metrics.service"}}[r.Ports[0].First]
	}
	// Each step is a new desired state or the progress of the services. Ports 5432 and 8080 are open before the first.
	for name, c := range map[string]struct {
		steps []any
		want  string
	}{
		"a new port opens early":                {[]any{allowing(5432, 9090)}, "5432 8080 9090"},
		"the old port waits for the turn":       {[]any{allowing(5432, 9090), waits}, "5432 8080 9090"},
		"the old port waits for the proof":      {[]any{allowing(5432, 9090), waits, starting}, "5432 8080 9090"},
		"the old port closes after the proof":   {[]any{allowing(5432, 9090), waits, done}, "5432 9090"},
		"a rejection puts both back":            {[]any{allowing(5432, 9090), rejects}, "5432 8080"},
		"a late rejection puts both back":       {[]any{allowing(5432, 9090), done, rejects}, "5432 8080"},
		"a retry opens early again":             {[]any{allowing(5432, 9090), rejects, allowing(5432, 9090)}, "5432 8080 9090"},
		"a second rejection puts both back":     {[]any{allowing(5432, 9090), rejects, allowing(5432, 9091), rejects}, "5432 8080"},
		"an undo closes the new port":           {[]any{allowing(5432, 9090), waits, allowing(5432, 8080)}, "5432 8080"},
		"a later failure opens nothing":         {[]any{allowing(5432, 9090), done, waits}, "5432 9090"},
		"a later change is taken back alone":    {[]any{allowing(5432, 9090), done, allowing(5432, 9090), rejects}, "5432 9090"},
		"an accepted move is not taken back":    {[]any{allowing(5432, 9100), waits, allowing(5432, 9100), metricsRejects}, "5432 9100"},
		"a removal does not wait":               {[]any{allowing(5432)}, "5432"},
		"a removal is not taken back":           {[]any{allowing(5432), rejects}, "5432"},
		"a removal ends a move":                 {[]any{allowing(5432, 9090), rejects, allowing(5432)}, "5432"},
		"another removal leaves a move alone":   {[]any{allowing(5432, 9090), waits, allowing(9090)}, "8080 9090"},
		"another service's port does not wait":  {[]any{allowing(9090), waits, rejects}, "8080"},
		"a port that is in use is not withheld": {[]any{allowing(5432, 9090, 9100), rejects}, "5432 8080 9100"},
	} {
		t.Run(name, func(t *testing.T) {
			h, _, _ := hosttest.New(t)
			var now transition
			for i, step := range append([]any{allowing(5432, 8080), done}, c.steps...) {
				if wanted, isState := step.(*agentv1.Firewall); isState {
					now = now.to(fmt.Sprint(i), wanted)
				} else {
					now = now.follow(step.(starts.Progress), unitsOn)
				}
				// The agent may restart at any time.
				err := now.save(&h)
				if now, _ = loadTransition(&h); err != nil {
					t.Fatal(err)
				}
			}
			var open []string
			for _, r := range now.inbound(now.Wanted.Rules) {
				open = append(open, fmt.Sprint(r.Ports[0].First))
			}
			if got := strings.Join(slices.Sorted(slices.Values(open)), " "); got != c.want {
				t.Errorf("open: %s, want %s", got, c.want)
			}
		})
	}
}

func TestOnlyAReplacedEgressRuleIsKept(t *testing.T) {
	to := func(cidr string) *agentv1.Firewall {
		return &agentv1.Firewall{Enabled: true, Egress: []*agentv1.FirewallRule{rule("db", "tcp", [][2]uint32{{1, 1}}, []string{cidr}, nil)}}
	}
	for next, want := range map[string]int{"10.2.0.0/16": 1, "10.1.2.0/24": 0, "10.0.0.0/8": 0} {
		if got := (transition{}).to("1", to("10.1.0.0/16")).to("2", to(next)).kept(true); len(got) != want {
			t.Errorf("from 10.1.0.0/16 to %s: kept %v, want %d rules", next, got, want)
		}
	}
}
