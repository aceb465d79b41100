package vitals

import (
	"fmt"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	jobs "github.com/provisionr/provisionr/internal/machine/job"
	"github.com/provisionr/provisionr/internal/manifest/schedule"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// jobCondition keeps a failure until a later run has succeeded, or has turned out to be a service that keeps running.
func (m member) jobCondition(now time.Time) (kind agentv1.FailureKind, until time.Time) {
	switch {
	case m.streak == 0:
		return fine, time.Time{}
	case !m.runs():
		return jobFailed, time.Time{}
	case !m.Oneshot && now.Before(m.up.Add(longRun)):
		return jobFailed, m.up.Add(longRun)
	}
	return fine, time.Time{}
}

// judgeRun fails a family whose job is still at work when its next run is due, which systemd holds back without a word. The failure
// quotes no output, so that it stays the same for as long as the run lasts.
func (m *Monitor) judgeRun(s *Status, one member, now time.Time) {
	name, ok := jobs.Of(one.name)
	if !ok || one.role != job || !one.Working() {
		return
	}
	// By the agent's reckoning, a run may seem to have begun just before its own time.
	switch next := m.nextStart(name, one.Changed.Add(grace)); {
	case next.IsZero():
	case now.Before(next):
		s.due = times.Earliest(s.due, next)
	case s.Failure == nil:
		s.Failure = &converge.Failure{
			Kind:  jobFailed,
			Cause: fmt.Sprintf("its job still runs, and holds up the run that was due by %s", next.UTC().Format("2006-01-02 15:04 MST")),
			Next: fmt.Sprintf("the machine stays in service; if the job hangs, give the timer a timeout, and end this run with "+
				"`provisionr exec %s -- systemctl stop %s`", m.machine, one.name),
			Command: m.logsCommand(one.name),
		}
	}
}

// nextStart returns the latest time at which one of the pool's timers is due again, or zero if that is unknown. systemd does not tell
// while the job runs. The timer's resource reports files that cannot be read.
func (m *Monitor) nextStart(name jobs.Name, after time.Time) time.Time {
	text, _ := m.host.ReadFile(name.Schedule())
	starts, err := schedule.Parse(strings.TrimSpace(string(text)), "")
	if err != nil {
		return time.Time{}
	}
	zone, err := m.host.Zone()
	if err != nil {
		return time.Time{}
	}
	next := starts.In(zone).Next(after)
	for line := range strings.Lines(m.listed[name.Timer()].GetContent()) {
		var spread time.Duration
		if _, err := fmt.Sscanf(line, "RandomizedDelaySec=%d", &spread); err == nil && !next.IsZero() {
			return next.Add(spread * time.Second)
		}
	}
	return next
}
