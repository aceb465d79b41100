package backup

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/machine/drill"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// A drill is a test restore on an isolated machine. Its result lists what it has demonstrated ("shown") and what it could not ("not
// shown"); a crashing service or a failed health check is an error.
//
// In each case the service starts in the state c.first and changes to c.later after 8 s, within the 10 s for which it must stay up. The
// result or error must contain c.want. The fake program "yes" succeeds and "no" fails.
func TestDrillSaysWhatItHasShown(t *testing.T) {
	up := host.Detail{Unit: host.Unit{Load: "loaded", Active: "active", Sub: "running"}, Invocation: "1"}
	crashed := host.Detail{Unit: host.Unit{Load: "loaded", Active: "failed"}, Invocation: "1", Exited: true, Status: 1}
	stopped, looping, recovered := crashed, crashed, up
	stopped.Exited, recovered.Restarts = false, 1
	looping.Active, looping.Sub, looping.Restarts = "activating", "auto-restart", 3
	checks := func(program, on string) []*agentv1.Check {
		return []*agentv1.Check{{Name: "c", Command: []string{program}, On: on}}
	}
	for name, c := range map[string]struct {
		backups      *agentv1.Backups
		first, later host.Detail
		want         string
	}{
		"no check":          {&agentv1.Backups{}, up, up, "shown: db.service stayed up for 10s\n  not shown: that the data is usable"},
		"late crash":        {&agentv1.Backups{}, up, crashed, "db.service does not stay up"},
		"crash loop":        {&agentv1.Backups{}, up, looping, "db.service does not stay up"},
		"one restart":       {&agentv1.Backups{}, up, recovered, "systemd had to restart it"},
		"crash with script": {&agentv1.Backups{Check: "true"}, crashed, crashed, "db.service does not stay up"},
		"stopped by script": {&agentv1.Backups{Check: "true"}, stopped, stopped, "not shown: that db.service can stay up"},
		"passing check":     {&agentv1.Backups{DrillChecks: checks("yes", "")}, up, up, "  shown: check c passed"},
		"failing check":     {&agentv1.Backups{DrillChecks: checks("no", "")}, up, up, "check c fails with the restored data"},
		// These checks need other machines, so their failure on an isolated machine is not an error.
		"leader check": {&agentv1.Backups{DrillChecks: checks("no", "one")}, up, up, "not shown: that check c passes"},
		"quorum check": {&agentv1.Backups{DrillChecks: checks("no", ""), DrillLacksPeers: true}, up, up, "not shown: that check c passes"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h, commands, units := hosttest.New(t)
				commands.Answer("yes", "")
				commands.Answer("journalctl", "")
				commands.Fail("no", 1, "no quorum")
				c.backups.Services, c.later.Since = []string{"db.service"}, time.Now()
				units.SetDetail("db.service", c.first)
				defer time.AfterFunc(8*time.Second, func() { units.SetDetail("db.service", c.later) }).Stop()
				j := &Job{Host: &h, Out: io.Discard, State: &desired.State{Pool: &agentv1.PoolComponent{Backups: c.backups}}}
				var result drill.Result
				got := j.maskedText(j.verifyDrill(t.Context(), &result))
				if got == "" {
					got = drill.Parse(result.String()).String()
				}
				if !strings.Contains(got, c.want) {
					t.Errorf("got %q, want %q", got, c.want)
				}
			})
		})
	}
}

// Safeguard: The journal in the output of a failed drill is masked.
func TestJournalOfAFailedDrillIsMaskedAndBounded(t *testing.T) {
	h, commands, _ := hosttest.New(t)
	hosttest.Write(t, h, host.SecretsDir+"/s-db.1", "the-password")
	commands.Answer("journalctl", strings.Repeat(strings.Repeat("x", 1000)+"\n", 100)+"cannot log in with the-password\n")
	var out strings.Builder
	pool := &agentv1.PoolComponent{Backups: &agentv1.Backups{Services: []string{"db.service"}}}
	(&Job{Host: &h, Out: &out, State: &desired.State{Pool: pool}}).printJournals(t.Context())
	if got := out.String(); !strings.HasSuffix(got, "cannot log in with [secret db]\n") || len(got) > 10<<10 {
		t.Errorf("got %d bytes that end with %q", len(got), got[max(0, len(got)-50):])
	}
}
