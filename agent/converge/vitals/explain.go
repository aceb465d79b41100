package vitals

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// causeWindow limits the search for a cause to the log lines written this long before a run's last line.
	causeWindow = 3 * time.Second
	// bannerLines is how many lines after a banner, such as "*** FATAL ERROR ***", are treated as its message.
	bannerLines = 3
)

// Explain returns why a systemd unit is down after the agent's attempt to start it, or nil if it did not get as far as running. The
// cause is the most informative line in the unit's journal, such as "address already in use", or else systemd's result. In this file, a
// run is one invocation of a unit.
func (m *Monitor) Explain(ctx context.Context, unit string) *converge.Failure {
	m.mu.Lock()
	defer m.mu.Unlock()
	one := member{name: unit, unitHistory: m.historyOf(unit)}
	switch {
	// There is no crash to explain, or the last run still used the unit's previous files.
	case !one.endedByItself(true), one.Invocation == one.superseded:
		return nil
	case one.looping:
		return m.describe(ctx, one, crashLoop)
	}
	return m.describe(ctx, one, cannotStart)
}

// ExplainReload returns why a unit rejected the reload that was requested at the time asked.
func (m *Monitor) ExplainReload(ctx context.Context, unit string, run host.Detail, asked time.Time) *converge.Failure {
	m.mu.Lock()
	defer m.mu.Unlock()
	entries := m.journal(ctx, run, "--since", journalTime(asked.UnixMicro()))
	f := &converge.Failure{
		Kind: cannotStart, Cause: "cannot reload " + unit, Command: m.logsCommand(cmp.Or(run.ID, unit)),
		Next: "the service is left running; the agent tries the reload again, at least once a minute",
	}
	if why := cause(entries, host.Detail{}); why != unknownCause {
		f.Cause += ": " + why
	}
	for _, e := range entries {
		f.Evidence = append(f.Evidence, e.text)
	}
	return f
}

func (m *Monitor) logsCommand(unit string) string {
	return fmt.Sprintf("provisionr logs %s %s", m.machine, strings.TrimSuffix(unit, ".service"))
}

// describe returns a failure of the given kind for a unit, with its cause and what happens next.
func (m *Monitor) describe(ctx context.Context, one member, kind agentv1.FailureKind) *converge.Failure {
	f := &converge.Failure{Kind: kind, Command: m.logsCommand(cmp.Or(one.ID, one.name))}
	if kind == starting {
		f.Cause, f.Next = one.name+" is still starting", "the agent waits for it"
		if one.needsStart(true) {
			f.Cause, f.Next = one.name+" is not running", "the agent starts it"
		}
		return f
	}
	why := m.lastCrash(ctx, one)
	f.Cause, f.Evidence, f.Next = why.Cause, why.Evidence, "the agent starts it again, at least once a minute"
	switch kind {
	case crashLoop:
		f.Cause, f.Next = "crash loop: "+f.Cause, "it is started again, and proven once it stays up"
	case crashedOnce:
		f.Next = "it is started again"
	case jobFailed:
		f.Next = "the machine stays in service; the next run that succeeds clears this"
	}
	return f
}

// lastCrash returns the cause and evidence of a unit's last crash. If a new cause differs from the previous one only in numbers, it
// returns the previous failure, so that a repeated crash is not reported again.
func (m *Monitor) lastCrash(ctx context.Context, one member) *converge.Failure {
	run := one.crashed
	// The explanation of this crash is cached.
	if one.why != nil && one.explained == run.Invocation {
		return one.why
	}
	entries := m.journal(ctx, run)
	why := &converge.Failure{Cause: cause(entries, run)}
	for _, e := range entries {
		why.Evidence = append(why.Evidence, e.text)
	}
	// A crash between two observations has no known result. Unless the program logged a cause, the previous one is more useful.
	known := why.Cause != unknownCause
	differs := one.why != nil && digits.ReplaceAllString(why.Cause, "") != digits.ReplaceAllString(one.why.Cause, "")
	if one.why == nil || (known && differs) {
		one.why = why
	}
	one.explained = run.Invocation
	return one.why
}

var (
	digits = regexp.MustCompile(`[0-9]+`)
	banner = regexp.MustCompile(`[*=#!-]{3} .* [*=#!-]{3,}$`)
	// errorPatterns match log lines that may state a cause. The most informative pattern comes first.
	errorPatterns = []*regexp.Regexp{
		regexp.MustCompile(`^(Caused by|panic): `),
		regexp.MustCompile(`(?i)\b(unknown|unrecognized|invalid|not valid|denied|no such|not found|already in use|syntax error)\b`),
		regexp.MustCompile(`(?i)\b(emerg|fatal|crit|critical|alert)\b`),
		regexp.MustCompile(`(?i)(error|exception)\b`),
	}
	harmless = regexp.MustCompile(`\b(INFO|DEBUG|NOTICE|WARN|WARNING|[Ww]arning)\b|\[(info|notice|warn)\]|^\s+at `)
	// logPrefix matches what loggers put before a message: everything up to a severity, then times and process IDs.
	logPrefix = regexp.MustCompile(`^(Caused by: |.{0,60}?(\[(emerg|alert|crit|error)\]|\b(FATAL|ERROR|PANIC|CRITICAL|ALERT|LOG)[\]: ]))?` +
		`([\s:]|\[?\d{4}[-/]\d\d[-/]\d\d[T ][\d:.,]+(Z|[+-][\d:]+| UTC| GMT)?\]?|[\[(]\d+[\])]|\d+#\d+:)*`)
)

// cause returns the best explanation of why a run ended: a line that the program logged or, failing that, systemd's result.
func cause(entries []entry, run host.Detail) string {
	var lines, alerts []string
	for _, e := range entries {
		if e.fromUnit && entries[len(entries)-1].at-e.at <= causeWindow {
			lines = append(lines, e.text)
			if e.alert {
				alerts = append(alerts, e.text)
			}
		}
	}
	killed := run.Result == "oom-kill" || run.Result == "signal" || run.Result == "timeout" || run.Result == "watchdog"
	if len(lines) == 0 || killed {
		return describeResult(run)
	}
	if len(alerts) > 0 {
		return firstMessage(alerts)
	}
	if i := errorLineIndex(lines); i >= 0 {
		return firstMessage(lines[i:])
	}
	last := len(lines) - 1
	if run.Result == "success" || harmless.MatchString(lines[last]) {
		return describeResult(run)
	}
	return firstMessage(lines[last:])
}

// firstMessage returns the message in the first line. A line that ends in a colon is joined with the next one, and a banner is replaced
// by the lines after it.
func firstMessage(lines []string) string {
	first, rest := lines[0], lines[1:]
	switch {
	case len(rest) > 0 && banner.MatchString(first):
		var parts []string
		for _, line := range rest[:min(len(rest), bannerLines)] {
			parts = append(parts, strings.TrimSuffix(trimLogPrefix(line), ":"))
		}
		return strings.Join(parts, ": ")
	case len(rest) > 0 && strings.HasSuffix(first, ":"):
		return trimLogPrefix(first) + " " + firstMessage(rest)
	}
	return trimLogPrefix(first)
}

func trimLogPrefix(line string) string { return cmp.Or(logPrefix.ReplaceAllString(line, ""), line) }

// Complaint returns the message that best explains why a program failed, given the non-empty lines of its output.
func Complaint(lines []string) string {
	if len(lines) == 0 {
		return ""
	}
	return firstMessage(lines[max(0, errorLineIndex(lines)):])
}

// Complains reports whether any of the lines looks like an error message.
func Complains(lines []string) bool { return errorLineIndex(lines) >= 0 }

// Excerpt returns as many lines around the [Complaint] as fit into a failure. The last lines would not do, because some programs print
// all their settings after the error.
func Excerpt(lines []string) []string {
	const most, before = 11, 2
	from := max(0, min(errorLineIndex(lines)-before, len(lines)-most))
	return lines[from:min(from+most, len(lines))]
}

// errorLineIndex returns the index of the most informative error line, or -1.
func errorLineIndex(lines []string) int {
	// Python ends a traceback with the exception, which is the first line that is not indented.
	for i, line := range slices.Backward(lines) {
		if strings.HasPrefix(line, "Traceback (most recent call last)") {
			if n := slices.IndexFunc(lines[i+1:], func(l string) bool { return l[0] != ' ' }); n >= 0 {
				return i + 1 + n
			}
		}
	}
	for _, kind := range errorPatterns {
		if i := slices.IndexFunc(lines, func(l string) bool { return kind.MatchString(l) && !harmless.MatchString(l) }); i >= 0 {
			return i
		}
	}
	return -1
}

const unknownCause = "it ended by itself"

// describeResult describes systemd's result of a run (systemd.exec(5), $SERVICE_RESULT).
func describeResult(run host.Detail) string {
	switch {
	case run.Result == "oom-kill":
		return "killed by the OOM killer"
	case run.Result == "timeout":
		return "killed by systemd after a timeout"
	case run.Result == "signal", run.Result == "core-dump":
		return fmt.Sprintf("killed by signal %d (%s)", run.Status, syscall.Signal(run.Status))
	case run.Status != 0:
		return fmt.Sprintf("exited with status %d", run.Status)
	case run.Result != "success" && run.Result != "":
		return "failed with result " + run.Result
	case run.Detached != "":
		return "its daemon is gone, although systemd calls the unit active"
	case run.Exited:
		return "it ended without a failure: a unit that does its work and ends needs Type=oneshot"
	}
	return unknownCause
}
