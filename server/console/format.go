package console

import (
	"cmp"
	"fmt"
	"html/template"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/status/plantext"
	"github.com/provisionr/provisionr/internal/status/runplan"
	"github.com/provisionr/provisionr/internal/status/updates"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/text/linediff"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func templateFuncs() template.FuncMap {
	return template.FuncMap{
		"ago":         func(t time.Time) string { return relative(time.Since(t)) },
		"backups":     func(s *provisionrv1.BackupStatus) string { return findings.Backups(s, time.Now()) },
		"bytes":       findings.Bytes,
		"headline":    func(slot string, f *provisionrv1.Failure) string { return text.Plain(findings.Headline(slot, f)) },
		"stillServes": func() string { return findings.StillServes },
		"held":        findings.Held,
		"places":      findings.Places,
		"undoCause":   findings.UndoCause,
		"providersOf": providerNames,

		"ahead":       runplan.Ahead,
		"question":    runplan.Question,
		"escaped":     linediff.Visible,
		"fingerprint": runplan.Shown,
		"losses":      runplan.Losses,
		"visible":     runplan.Visible,
		"waves":       runplan.Waves,

		"count":   text.Count,
		"elapsed": elapsed,
		"fold":    plantext.Fold,
		"hint":    errs.HintOf,
		"join":    strings.Join,
		"lines":   diffLines,
		"plain":   text.Plain,
		"split":   strings.Split,
		"tone":    tone,
		"value":   linediff.Value,
		"word":    word,
	}
}

// word returns the name of an enum value as manifests spell it: PHASE_READY is ready.
func word(value fmt.Stringer) string {
	name := value.String()
	return strings.ToLower(name[strings.LastIndexByte(name, '_')+1:])
}

// tone returns the CSS class that colours a state of any kind of object.
func tone(state string) string {
	switch state {
	case "ready", "done", "proven", "succeeded", "approved", "alive", "matched", "ok", "active", "open":
		return "good"
	case "degraded", "unreachable", "failed", "failing", "halted", "rejected", "orphan", "missing", "altered", "denied", "unauthenticated", "quarantined":
		return "bad"
	case "waiting", "paused", "unknown", "unprovable", "expired", "differs", "slow", "warning", "disabled", "blocked":
		return "warn"
	case "launching", "booting", "joining", "converging", "progressing", "running", "turn", "changing", "settling", "undoing":
		return "busy"
	case updates.Older, updates.Security:
		return "bad"
	case updates.Pending, updates.Restart:
		return "warn"
	case updates.None, updates.NoSecurity, updates.NotOlder:
		return "good"
	}
	return "idle"
}

// duration formats a duration with about two significant digits.
func duration(d time.Duration) string {
	switch size := d.Abs(); {
	case size < 10*time.Millisecond:
		return fmt.Sprintf("%.1f ms", d.Seconds()*1000)
	case size < time.Second:
		return fmt.Sprintf("%d ms", d.Milliseconds())
	case size < 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case size < 2*time.Minute:
		return fmt.Sprintf("%.0f s", d.Seconds())
	case size < 2*time.Hour:
		return fmt.Sprintf("%.0f min", d.Minutes())
	case size < 2*day:
		return fmt.Sprintf("%.0f h", d.Hours())
	}
	return fmt.Sprintf("%.0f days", d.Hours()/24)
}

// relative describes a time by its age, which is negative in the future.
func relative(age time.Duration) string {
	switch {
	case age < -time.Second:
		return "in " + duration(-age)
	case age < 10*time.Second:
		return "just now"
	}
	return duration(age) + " ago"
}

// elapsed returns how long something took, or has taken so far.
func elapsed(start, end *timestamppb.Timestamp) string {
	if start == nil {
		return ""
	}
	return duration(cmp.Or(end, timestamppb.Now()).AsTime().Sub(start.AsTime()))
}

type diffLine struct{ Class, Text string }

func diffLines(diff string) []diffLine {
	var lines []diffLine
	for _, line := range linediff.Lines(diff) {
		class := ""
		switch {
		case strings.HasPrefix(line, "+"):
			class = "added"
		case strings.HasPrefix(line, "-"):
			class = "removed"
		}
		lines = append(lines, diffLine{class, line + "\n"})
	}
	return lines
}

// command returns a CLI command that is safe to paste into a POSIX shell, whatever its arguments contain.
func command(verb string, args ...string) string {
	words := []string{"provisionr", verb}
	for _, arg := range args {
		words = append(words, text.ShellWord(arg))
	}
	return strings.Join(words, " ")
}
