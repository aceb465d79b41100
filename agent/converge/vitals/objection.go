package vitals

import (
	"bytes"
	"context"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
)

const (
	// readingTime is how long after a start or reload a daemon is taken to be reading its files. Its later errors are about its work.
	readingTime = 15 * time.Second
	// tryingTime is how long a supervisor may take to give up on a program.
	tryingTime = time.Minute
)

var (
	objects = regexp.MustCompile(`(?i)\b(errors?|fail(s|ed)?|cannot|can't|could not|couldn't|unable|invalid|unknown|denied|no such|not found)\b`)
	// mild matches a line that calls itself less than an error, or that counts none.
	mild = regexp.MustCompile(`(?i)\b(info|debug|notice|note|warn(ing)?|deprecated)\b|\b(no|0|without) errors?\b`)
	// aboutOthers matches an error that depends on another machine, which may be restarting too.
	aboutOthers = regexp.MustCompile(`(?i)connect|unreachable|timed? ?out|resolv|no route|retry`)
	quotedWord  = regexp.MustCompile(`['"][\w./-]{4,}['"]`)
	// givesUp matches a line of any priority in which a supervisor abandons a program that it could not start.
	givesUp = regexp.MustCompile(`(?i)\b(gave|giving) up\b.*(start|spawn)|(start|spawn).*\b(gave|giving) up\b|respawning too (fast|quickly)`)
	// skipsSetting matches a line of any priority that says that a setting is not used. Its group is the setting's name.
	skipsSetting = regexp.MustCompile(
		`(?i)\b(?:unknown|unrecogni[sz]ed|ignoring) (?:parameter|option|directive|setting|keyword|variable)\b[^'"]*['"]([\w. -]{3,})['"=]`)
)

// reading is what a listed unit's journal said about its files, and when that was looked up.
type reading struct {
	at        time.Time
	objection *converge.Failure
}

// Objection returns a failure if a running unit, or one of its parts, has logged that it cannot use its files since it last started or
// reloaded. inputs returns the paths of those files, and logged the last lines in the log files of a control group. Logs are read only
// until tryingTime after each start or reload.
func (m *Monitor) Objection(ctx context.Context, name string, inputs func() []string, logged func(group string) []string) *converge.Failure {
	m.mu.Lock()
	last, followed := m.last[name]
	known := m.readings[name]
	m.mu.Unlock()
	if !followed || known.at.After(last.changed.Add(tryingTime)) {
		return known.objection
	}
	known = reading{at: time.Now()}
	for _, unit := range append([]string{name}, last.parts...) {
		run, err := m.host.Units.Inspect(ctx, unit)
		// A job's errors are about its work, and its exit status tells how that went.
		if err != nil || !run.Runs() || run.Oneshot || !strings.HasSuffix(run.ID, ".service") {
			continue
		}
		if lines := m.objectionsOf(ctx, run, inputs, logged(run.Group)); len(lines) > 0 {
			known.objection = &converge.Failure{
				Kind: cannotStart, Cause: unit + " runs, but cannot use its files: " + trimLogPrefix(lines[0]), Evidence: Excerpt(lines),
				Next: "the service is left running; correct the pool, or restart the service once the cause is gone", Command: m.logsCommand(run.ID),
			}
			break
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.readings[name] = known
	return known.objection
}

// objections returns the errors that name one of the files, or that have the priority of an error and quote a word from one.
func (m *Monitor) objections(entries []entry, inputs func() []string) (lines []string) {
	entries = slices.DeleteFunc(entries, func(e entry) bool {
		return !e.fromUnit || mild.MatchString(e.text) || aboutOthers.MatchString(e.text) || !e.severe && !objects.MatchString(e.text)
	})
	if len(entries) == 0 {
		return nil
	}
	files := m.settingsIn(inputs())
	for _, e := range entries {
		for path, content := range files {
			before, after, named := strings.Cut(e.text, path)
			quotes := slices.ContainsFunc(quotedWord.FindAllString(e.text, -1), func(word string) bool {
				return bytes.Contains(content, []byte(strings.Trim(word, `'"`)))
			})
			// A word of the path itself, as in error.conf, is no objection.
			if named && (e.severe || objects.MatchString(before+" "+after)) || e.severe && quotes {
				lines = append(lines, e.text)
				break
			}
		}
	}
	return lines
}

// objectionsOf returns the lines in which a run of a unit objects to its files. logged has the last lines of its log files.
func (m *Monitor) objectionsOf(ctx context.Context, run host.Detail, inputs func() []string, logged []string) []string {
	between := func(from, to time.Duration) []entry {
		since, until := journalTime(run.Configured.Add(from).UnixMicro()), journalTime(run.Configured.Add(to).UnixMicro())
		return m.journal(ctx, run, "--since", since, "--until", until)
	}
	entries := between(0, readingTime)
	for _, e := range entries {
		logged = append(logged, e.text)
	}
	lines := slices.Concat(abandoned(entries), m.objections(entries, inputs), m.skippedSettings(logged, inputs))
	if len(lines) == 0 && time.Since(run.Configured) > readingTime {
		return abandoned(between(readingTime, tryingTime))
	}
	return lines
}

// abandoned returns the lines in which a unit gives up starting one of its programs.
func abandoned(entries []entry) (lines []string) {
	for _, e := range entries {
		if e.fromUnit && givesUp.MatchString(e.text) && !aboutOthers.MatchString(e.text) {
			lines = append(lines, e.text)
		}
	}
	return lines
}

// skippedSettings returns the lines that say that a setting is not used, if one of the files still has that setting.
func (m *Monitor) skippedSettings(logged []string, inputs func() []string) (lines []string) {
	files := sync.OnceValue(func() [][]byte { return slices.Collect(maps.Values(m.settingsIn(inputs()))) })
	for _, line := range logged {
		match := skipsSetting.FindStringSubmatch(line)
		if match == nil {
			continue
		}
		if slices.ContainsFunc(files(), regexp.MustCompile(`(?mi)^\s*`+regexp.QuoteMeta(match[1])+`\s*([=:]|$)`).Match) {
			lines = append(lines, m.host.Masks().Replace(strings.TrimSpace(line)))
		}
	}
	return lines
}

// settingsIn returns the content of the files among paths. It leaves out programs, which put their own path before any message.
func (m *Monitor) settingsIn(paths []string) map[string][]byte {
	const maxSettings = 1 << 20
	files := make(map[string][]byte)
	for _, path := range paths {
		info, err := os.Stat(filepath.Join(m.host.Root, path))
		if err == nil && info.Mode().IsRegular() && info.Mode()&0o111 == 0 && info.Size() <= maxSettings {
			files[path], _ = m.host.ReadFile(path) // An error can still name the file.
		}
	}
	return files
}
