package vitals

import (
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/host"
)

// cause picks the log line that best explains why a service ended, without its timestamp and severity. Each case has the service's
// output, systemd's result and the expected cause. "<1>" marks a line of syslog priority alert, which takes precedence. systemd's
// result is used if the output is harmless or the service was killed.
func TestCauseIsTheProgramsOwnLine(t *testing.T) {
	for _, c := range []struct{ output, result, want string }{
		{
			"2026/01/02 03:04:05 [emerg] 71#71: unknown directive \"lisen\" in /etc/nginx/a.conf:2\nnginx: configuration file test failed",
			"exit-code", `unknown directive "lisen" in /etc/nginx/a.conf:2`,
		},
		{"nginx: [emerg] bind() to 0.0.0.0:80 failed\nnginx: giving up", "exit-code", "bind() to 0.0.0.0:80 failed"},
		{
			"Error: pg_ctl start exited with status 1:\n" +
				"2026-01-02 03:04:05.678 GMT [71] LOG:  unrecognized configuration parameter \"x\"\n" +
				"2026-01-02 03:04:05.678 GMT [71] FATAL:  configuration file contains errors",
			"protocol", `unrecognized configuration parameter "x"`,
		},
		{"Traceback (most recent call last):\n  File \"a\", line 1\n    raise Error\nKeyError: 'port'", "exit-code", "KeyError: 'port'"},
		{"Exception: oops\n\tat a.B(B.java:1)\nCaused by: java.net.BindException: no", "exit-code", "java.net.BindException: no"},
		{"WARN unknown option x\n2026-01-02T03:04:05Z ERROR no database\nbye", "exit-code", "no database"},
		{"2026/01/02 03:04:05 cannot start", "exit-code", "cannot start"},
		{
			"AH00526: Syntax error on line 1 of /etc/a.conf:\nInvalid command 'Timeot'\nAction 'start' failed.",
			"exit-code", "AH00526: Syntax error on line 1 of /etc/a.conf: Invalid command 'Timeot'",
		},
		{
			"*** FATAL CONFIG FILE ERROR (Redis 7.0.15) ***\nReading the configuration file, at line 4\n>>> 'maxmemroy 1'\nBad directive",
			"exit-code", "Reading the configuration file, at line 4: >>> 'maxmemroy 1': Bad directive",
		},
		{"syntax error in:", "exit-code", "syntax error in:"},
		{"No such file: help.txt\n<1>No server name configured\n<1>exiting due to fatal errors", "exit-code", "No server name configured"},
		{"INFO listening", "exit-code", "exited with status 1"},
		{"", "exit-code", "exited with status 1"},
		{"GET /a: not found", "oom-kill", "killed by the OOM killer"},
	} {
		// Surround the output with two errors that must be ignored: one is an hour old, and the other comes from systemd.
		entries := []entry{{text: "error: long ago", fromUnit: true}}
		for line := range strings.Lines(c.output) {
			text, alert := strings.CutPrefix(strings.TrimSuffix(line, "\n"), "<1>")
			entries = append(entries, entry{text: text, at: time.Hour, fromUnit: true, alert: alert})
		}
		entries = append(entries, entry{text: "app.service: Failed with an error.", at: time.Hour})
		if got := cause(entries, host.Detail{Result: c.result, Status: 1}); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
