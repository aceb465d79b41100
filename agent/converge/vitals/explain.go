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
	// lastWords is how long before the end of a run a line may have been written to explain it.
	lastWords = 3 * time.Second
	// bannerLines is how many lines below a banner are taken for its text.
	bannerLines = 3
)

// Explain returns why a unit is down after the agent's attempt to start it, or nil if it did not get as far as running.
func (m *Monitor) Explain(ctx context.Context, unit string) *converge.Failure {
	m.mu.Lock()
	defer m.mu.Unlock()
	one := member{name: unit, life: m.lifeOf(unit)}
	switch {
	case !one.ended(true), one.Invocation == one.superseded:
		return nil
	case one.looping:
		return m.describe(ctx, one, crashLoop)
	}
	return m.describe(ctx, one, cannotStart)
}

// ExplainReload returns why a unit refused the reload that was asked of it at the given time.
func (m *Monitor) ExplainReload(ctx context.Context, unit string, run host.Detail, asked time.Time) *converge.Failure {
	m.mu.Lock()
	defer m.mu.Unlock()
	entries := m.journal(ctx, run, "--since", moment(asked.UnixMicro()))
	f := &converge.Failure{
		Kind: cannotStart, Cause: "cannot reload " + unit, Command: m.logsCommand(cmp.Or(run.ID, unit)),
		Next: "the service is left running; the agent tries the reload again, at least once a minute",
	}
	if why := cause(entries, host.Detail{}); why != endedSomehow {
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

// describe puts a member's condition into words.
func (m *Monitor) describe(ctx context.Context, one member, kind agentv1.FailureKind) *converge.Failure {
	f := &converge.Failure{Kind: kind, Command: m.logsCommand(cmp.Or(one.ID, one.name))}
	if kind == starting {
		f.Cause, f.Next = one.name+" is still starting", "the agent waits for it"
		if one.lies(true) {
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

// lastCrash returns the cause and evidence of a member's last crash. While the cause differs only in numbers, it keeps the first
// words, so that a repeated failure is not reported again.
func (m *Monitor) lastCrash(ctx context.Context, one member) *converge.Failure {
	run := one.crashed
	if one.why != nil && one.explained == run.Invocation {
		return one.why
	}
	entries := m.journal(ctx, run)
	why := &converge.Failure{Cause: cause(entries, run)}
	for _, e := range entries {
		why.Evidence = append(why.Evidence, e.text)
	}
	// A crash that happened between two looks has no known result, and says nothing new unless the program did.
	unknown := why.Cause == endedSomehow
	if one.why == nil || !unknown && digits.ReplaceAllString(why.Cause, "") != digits.ReplaceAllString(one.why.Cause, "") {
		one.why = why
	}
	one.explained = run.Invocation
	return one.why
}

var (
	digits = regexp.MustCompile(`[0-9]+`)
	banner = regexp.MustCompile(`[*=#!-]{3} .* [*=#!-]{3,}$`)
	// complaints match the lines that may be a cause, the most telling kind first.
	complaints = []*regexp.Regexp{
		regexp.MustCompile(`^(Caused by|panic): `),
		regexp.MustCompile(`(?i)\b(unknown|unrecognized|invalid|not valid|denied|no such|not found|already in use|syntax error)\b`),
		regexp.MustCompile(`(?i)\b(emerg|fatal|crit|critical|alert)\b`),
		regexp.MustCompile(`(?i)(error|exception)\b`),
	}
	harmless = regexp.MustCompile(`\b(INFO|DEBUG|NOTICE|WARN|WARNING|[Ww]arning)\b|\[(info|notice|warn)\]|^\s+at `)
	// prefix matches what loggers put before a message: everything up to a severity, then times and process IDs.
	prefix = regexp.MustCompile(`^(Caused by: |.{0,60}?(\[(emerg|alert|crit|error)\]|\b(FATAL|ERROR|PANIC|CRITICAL|ALERT|LOG)[\]: ]))?` +
		`([\s:]|\[?\d{4}[-/]\d\d[-/]\d\d[T ][\d:.,]+(Z|[+-][\d:]+| UTC| GMT)?\]?|[\[(]\d+[\])]|\d+#\d+:)*`)
)

// cause picks the line that best says why a run ended: the program's own words if it left any, else systemd's result.
func cause(entries []entry, run host.Detail) string {
	var lines, alerts []string
	for _, e := range entries {
		if e.own && entries[len(entries)-1].at-e.at <= lastWords {
			lines = append(lines, e.text)
			if e.alert {
				alerts = append(alerts, e.text)
			}
		}
	}
	killed := run.Result == "oom-kill" || run.Result == "signal" || run.Result == "timeout" || run.Result == "watchdog"
	if len(lines) == 0 || killed {
		return result(run)
	}
	if len(alerts) > 0 {
		return statement(alerts)
	}
	if i := complaint(lines); i >= 0 {
		return statement(lines[i:])
	}
	last := len(lines) - 1
	if run.Result == "success" || harmless.MatchString(lines[last]) {
		return result(run)
	}
	return statement(lines[last:])
}

// statement returns the first line. A heading only announces the cause: one that ends in a colon is continued by the next line, and
// a banner gives way to the lines below it.
func statement(lines []string) string {
	first, rest := lines[0], lines[1:]
	switch {
	case len(rest) > 0 && banner.MatchString(first):
		var parts []string
		for _, line := range rest[:min(len(rest), bannerLines)] {
			parts = append(parts, strings.TrimSuffix(message(line), ":"))
		}
		return strings.Join(parts, ": ")
	case len(rest) > 0 && strings.HasSuffix(first, ":"):
		return message(first) + " " + statement(rest)
	}
	return message(first)
}

func message(line string) string { return cmp.Or(prefix.ReplaceAllString(line, ""), line) }

// Complaint returns what best says why a program failed, given the lines of its output that are not empty.
func Complaint(lines []string) string {
	if len(lines) == 0 {
		return ""
	}
	return statement(lines[max(0, complaint(lines)):])
}

// Complains reports whether any of the lines reads like a complaint.
func Complains(lines []string) bool { return complaint(lines) >= 0 }

// Excerpt returns the lines around the [Complaint] that fit into a failure. Some programs follow it with all their settings.
func Excerpt(lines []string) []string {
	const most, before = 11, 2
	from := max(0, min(complaint(lines)-before, len(lines)-most))
	return lines[from:min(from+most, len(lines))]
}

// complaint returns the index of the most telling line, or -1.
func complaint(lines []string) int {
	// Python ends a traceback with the exception, which is the first line that is not indented.
	for i, line := range slices.Backward(lines) {
		if strings.HasPrefix(line, "Traceback (most recent call last)") {
			if n := slices.IndexFunc(lines[i+1:], func(l string) bool { return l[0] != ' ' }); n >= 0 {
				return i + 1 + n
			}
		}
	}
	for _, kind := range complaints {
		if i := slices.IndexFunc(lines, func(l string) bool { return kind.MatchString(l) && !harmless.MatchString(l) }); i >= 0 {
			return i
		}
	}
	return -1
}

const endedSomehow = "it ended by itself"

// result puts systemd's result of a run into words (systemd.exec(5), $SERVICE_RESULT).
func result(run host.Detail) string {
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
	return endedSomehow
}
