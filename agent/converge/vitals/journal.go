package vitals

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/host"
)

const (
	// journalLines is how many of a run's last lines are searched for the cause.
	journalLines   = "100"
	journalTimeout = 3 * time.Second
	// strayMicros is how long before a run's first line, or after its last, journald may timestamp another line of the run. That
	// happens because journald reads its sockets one after another.
	strayMicros = 100_000
)

var colours = regexp.MustCompile(`\x1b\[[0-9;]*m`)

// entry is a line of the journal.
type entry struct {
	text string
	at   time.Duration
	// fromUnit means that the unit wrote it, and not systemd.
	fromUnit bool
	// alert means that it has one of the two highest priorities of syslog(3).
	alert bool
	// severe means that it has at least the priority of an error.
	severe bool
}

// record is what journalctl prints (systemd.journal-fields(7)).
type record struct {
	Message    json.RawMessage `json:"MESSAGE"`
	Priority   string          `json:"PRIORITY"`
	Name       string          `json:"SYSLOG_IDENTIFIER"`
	PID        string          `json:"_PID"`
	Unit       string          `json:"_SYSTEMD_UNIT"`
	Invocation string          `json:"_SYSTEMD_INVOCATION_ID"`
	Monotonic  int64           `json:"__MONOTONIC_TIMESTAMP,string"`
	Realtime   int64           `json:"__REALTIME_TIMESTAMP,string"`
}

// journal returns the last log lines of one run of a unit, or none if they cannot be read. On a busy machine a process may exit before
// journald has looked up its invocation ID. Such lines are matched by process ID, or by syslog name and time.
func (m *Monitor) journal(ctx context.Context, run host.Detail, options ...string) (entries []entry) {
	if run.Invocation == "" {
		return nil
	}
	// Flush the lines that journald has not stored yet. If that fails, continue with the stored ones.
	_, _ = m.host.Commands.Run(ctx, host.Command{Path: "journalctl", Args: []string{"--sync"}, Timeout: journalTimeout})
	starter, name := fmt.Sprint(run.Starter), strings.TrimSuffix(run.ID, ".service")
	all := m.records(ctx, append(options, "_SYSTEMD_INVOCATION_ID="+run.Invocation, "+", "INVOCATION_ID="+run.Invocation, "+", "_PID="+starter)...)
	// Drop lines that matched by process ID but belong to another unit.
	all = slices.DeleteFunc(all, func(r record) bool { return r.PID == starter && cmp.Or(r.Unit, run.ID) != run.ID })
	if len(all) == 0 {
		return nil
	}
	since, until := journalTime(all[0].Realtime-strayMicros), journalTime(all[len(all)-1].Realtime+strayMicros)
	for _, r := range m.records(ctx, "--since", since, "--until", until, "SYSLOG_IDENTIFIER="+name, "+", "_SYSTEMD_UNIT="+run.ID) {
		// Add the unit's lines that the first query missed because they have neither an invocation ID nor the starter's process ID.
		if r.Invocation == "" && r.PID != starter && cmp.Or(r.Unit, r.Name+".service") == run.ID {
			all = append(all, r)
		}
	}
	slices.SortStableFunc(all, func(a, b record) int { return cmp.Compare(a.Monotonic, b.Monotonic) })
	// Mask secrets here, and not only when a report is sent, because by then a line may have been cut within a secret.
	masks := m.host.Masks()
	for _, r := range all {
		for part := range strings.Lines(masks.Replace(r.text())) {
			if part = strings.TrimRight(part, " \t\r\n"); part != "" {
				entries = append(entries, entry{
					text:     part,
					at:       time.Duration(r.Monotonic) * time.Microsecond,
					fromUnit: r.PID != "1",
					alert:    r.Priority == "0" || r.Priority == "1",
					severe:   r.Priority != "" && r.Priority <= "3",
				})
			}
		}
	}
	return entries
}

func (m *Monitor) records(ctx context.Context, query ...string) (all []record) {
	out, _ := m.host.Commands.Run(ctx, host.Command{Path: "journalctl", Timeout: journalTimeout, Args: append(query,
		"--boot", "--lines", journalLines, "--output", "json",
		"--output-fields", "MESSAGE,PRIORITY,SYSLOG_IDENTIFIER,_PID,_SYSTEMD_UNIT,_SYSTEMD_INVOCATION_ID",
	)})
	for line := range bytes.Lines(out.Stdout) {
		var r record
		if json.Unmarshal(line, &r) == nil {
			all = append(all, r)
		}
	}
	return all
}

// text returns the message. journalctl encodes a message that has control characters, such as colours, as an array of bytes.
func (r record) text() (text string) {
	var raw []byte
	if json.Unmarshal(r.Message, &text) != nil && json.Unmarshal(r.Message, &raw) == nil {
		return strings.ToValidUTF8(colours.ReplaceAllString(string(raw), ""), "?")
	}
	return text
}

// journalTime formats microseconds since 1970 for journalctl (systemd.time(7)).
func journalTime(micros int64) string { return fmt.Sprintf("@%d.%06d", micros/1e6, micros%1e6) }
