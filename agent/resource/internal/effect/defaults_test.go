package effect

import "testing"

func TestDefaultsThatOnlyAnInitScriptReads(t *testing.T) {
	for unit, want := range map[string]string{
		"ExecStart=/usr/sbin/app":                                    "only the init script reads",
		"EnvironmentFile=-/etc/default/app\nExecStart=/usr/sbin/app": "",
		"ExecStartPre=-/usr/lib/prepare\nExecStart=/usr/sbin/app":    "",
	} {
		m := newMachine(t, files{
			"/etc/app.unit": unit, "/etc/init.d/app": ". /etc/default/app", "/usr/sbin/app": "\x7fELF and more", "/usr/lib/prepare": "#!/bin/sh",
		})
		m.list("/etc/default/app", "ULIMIT=8192\n", 0o644)
		m.serve("", 0)
		m.expect(Files, want)
	}
}
