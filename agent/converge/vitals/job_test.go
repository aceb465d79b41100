package vitals_test

import (
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	jobs "github.com/provisionr/provisionr/internal/machine/job"
)

// An hourly job with a random delay of up to 10 minutes is reported as failed once it has been running for 70 minutes.
func TestRunThatOutlastsItsNextStartFails(t *testing.T) {
	const dump = jobs.Name("dump")
	withRunningUnit(t, dump.Timer(), func(m *machine) {
		hosttest.Write(m.T, m.host, dump.Schedule(), "0 * * * *\n")
		m.listed[0].Content = new("[Timer]\nRandomizedDelaySec=600\n")
		m.edit(dump.Timer(), func(d *host.Detail) { d.Triggers = []string{dump.Service()} })
		m.edit(dump.Service(), func(d *host.Detail) { d.Oneshot, d.Active, d.Changed = true, "activating", time.Now() })
		// expectAfter advances virtual time and checks the kind of failure. After 69 minutes the next run is not overdue yet, and the
		// job is not Shaky (too recently started or stopped to be judged).
		if m.expectAfter(69*time.Minute, fine).Shaky {
			m.Error("a run within its time keeps the machine from settling")
		}
		// A minute later it is overdue.
		if s := m.expectAfter(time.Minute, jobFailure); len(s.Down) > 0 || s.Shaky {
			m.Errorf("got %+v, want nothing to start or wait for", s)
		}
		// The failure survives a restart of the agent, and clears when the job ends.
		m.restartAgent()
		m.expectAfter(0, jobFailure)
		m.setState(dump.Service(), "inactive", "dead")
		m.expectAfter(0, fine)
	})
}
