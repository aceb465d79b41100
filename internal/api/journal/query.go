// Package journal reads the systemd journal of machines through the Exec API, for the command line and the console alike.
//
// Its commands run journalctl without a shell, and a person's text appears in them only as the value of a --flag=value. No input can
// therefore make them do anything but read.
package journal

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

const (
	// Agent is the unit of the agent.
	Agent = "provisionr-agent"
	// MaxFollowed is the number of machines on which one Exec call runs at a time, and MaxTime is how long it may last.
	MaxFollowed = 32
	MaxTime     = time.Hour
	// All is the value of [Query.Lines] that sets no limit.
	All = -1
)

// Query selects entries of a journal.
type Query struct {
	// Units are names or glob patterns. None selects all units.
	Units []string
	// Grep is a Perl-compatible regular expression that messages must match.
	Grep         string
	Since, Until time.Time
	// Cursor is the entry to start with. It replaces Since.
	Cursor string
	// Lines is the number of past entries, or [All].
	Lines  int
	Follow bool
}

// AnyCase returns the value of [Query.Grep] that finds a text in any case. journalctl matches bytes, so it knows the cases of ASCII only.
// The others are spelt out, since in UTF mode a line with an invalid byte would end the search.
func AnyCase(text string) string {
	pattern := "(?i)"
	for _, r := range text {
		cases := regexp.QuoteMeta(string(r))
		if r > unicode.MaxASCII && unicode.SimpleFold(r) != r {
			for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
				cases += "|" + string(other)
			}
			cases = "(?:" + cases + ")"
		}
		pattern += cases
	}
	return pattern
}

// Text returns the command that prints the entries for people, with times in UTC. Its output may have any bytes, terminal codes included.
func (q Query) Text() []string {
	return q.command("--all", "--no-hostname", "--utc", "--output=short-iso")
}

// JSON returns the command that prints the entries for a [Decoder]. Unless it follows, the newest come first: only in that order does
// every version of journalctl apply Lines after Grep, Since and Until.
func (q Query) JSON() []string {
	format := []string{"--all", "--output=json", "--output-fields=MESSAGE,PRIORITY,SYSLOG_IDENTIFIER,_COMM"}
	if !q.Follow {
		format = append(format, "--reverse")
	}
	return q.command(format...)
}

func (q Query) command(format ...string) []string {
	command := append([]string{"journalctl", "--no-pager"}, format...)
	add := func(flag, value string) {
		if value != "" {
			command = append(command, flag+"="+value)
		}
	}
	for _, unit := range q.Units {
		command = append(command, "--unit="+unit)
	}
	add("--grep", q.Grep)
	// Not --after-cursor: before systemd 255 it skips an entry if that of the cursor is gone or does not match.
	add("--cursor", q.Cursor)
	if q.Cursor == "" {
		add("--since", moment(q.Since))
	}
	add("--until", moment(q.Until))
	if q.Follow {
		command = append(command, "--follow")
	}
	if q.Lines == All {
		return append(command, "--lines=all")
	}
	return append(command, "--lines="+strconv.Itoa(q.Lines))
}

// readingFlags are all flags of this package's commands.
var readingFlags = strings.Fields(`--all --cursor --field --follow --grep --lines --no-hostname --no-pager --output --output-fields
	--quiet --reverse --since --unit --until --utc`)

// Reads reports whether a command does no more than those of this package, and returns the units that it names.
func Reads(command []string) (units []string, ok bool) {
	if len(command) == 0 || command[0] != "journalctl" {
		return nil, false
	}
	for _, arg := range command[1:] {
		flag, value, _ := strings.Cut(arg, "=")
		if !slices.Contains(readingFlags, flag) {
			return nil, false
		}
		if flag == "--unit" {
			units = append(units, value)
		}
	}
	return units, true
}

// moment writes a time for journalctl (systemd.time(7)), and "" for the zero time.
func moment(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return fmt.Sprintf("@%d.%06d", max(t.Unix(), 0), t.Nanosecond()/1000)
}
