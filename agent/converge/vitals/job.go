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

// jobCondition returns jobFailed or fine for a job (a systemd unit started by a timer or path), and when to evaluate it again, or zero.
// m.streak counts the job's consecutive failures. A failed job stays failed until a later run has succeeded, or has stayed up for
// longRun and so turned out to be a long-running service.
func (m member) jobCondition(now time.Time) (kind agentv1.FailureKind, until time.Time) {
	switch {
	case m.streak == 0:
		return fine, time.Time{}
	case !m.runs():
		return jobFailed, time.Time{}
	// The job is running again, but not yet for long enough to count as a long-running service.
	case !m.Oneshot && now.Before(m.upSince.Add(longRun)):
		return jobFailed, m.upSince.Add(longRun)
	}
	return fine, time.Time{}
}

// checkOverrun sets a failure in s if a job is still running when its next run is due, because systemd silently delays that run. The
// failure quotes no output, so that it stays the same for as long as the run lasts.
func (m *Monitor) checkOverrun(s *Status, one member, now time.Time) {
	name, ok := jobs.Of(one.name)
	if !ok || one.role != job || !one.Working() {
		return
	}
	// Add a margin, because the run may appear to have started just before its scheduled time, which would then be taken for the next
	// one.
	switch next := m.nextStart(name, one.Changed.Add(downGracePeriod)); {
	// The time of the next run is unknown.
	case next.IsZero():
	case now.Before(next):
		s.due = times.Earliest(s.due, next)
	// The next run is overdue. Report that, unless there is already another failure.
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

// nextStart returns the latest time, including the random delay, at which one of the pool's timers is next due, or zero if that is
// unknown. It is computed here because systemd does not report it while the job runs. Read errors are left for the timer's resource to
// report.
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
