package vitals

import (
	"testing"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

func TestOnlyErrorsAboutAServicesFilesAreObjections(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, "/etc/error.conf", `module(load="imrelp") target="central"`)
	inputs := func() []string { return []string{"/etc/error.conf", "/etc"} }
	for e, want := range map[entry]bool{
		{text: "error during parsing file /etc/error.conf, on or before line 2"}: true,
		{text: "could not load module 'imrelp'", severe: true}:                   true,
		{text: "could not load module 'imrelp'"}:                                 false,
		{text: "could not load module 'imklog' of /etc/other", severe: true}:     false,
		{text: "cannot connect to 'central'", severe: true}:                      false,
		{text: "reading /etc/error.conf"}:                                        false,
		{text: "/etc/error.conf has no errors"}:                                  false,
		{text: "Warning: unknown option in /etc/error.conf"}:                     false,
	} {
		e.fromUnit = true
		if got := New(&h, nil).objections([]entry{e}, inputs); (got != nil) != want {
			t.Errorf("%+v objects: %t", e, !want)
		}
	}
}

func TestSkippedSettingCountsWhileAFileHasIt(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, "/etc/smb.conf", "  valid user = alice\nvalid groups = staff\n# old = 1\n")
	for line, want := range map[string]bool{
		`Unknown parameter encountered: "valid user"`: true,
		`warning: ignoring option 'valid groups'`:     true,
		`Ignoring unknown parameter "valid group"`:    false,
		`Ignoring unknown parameter "old"`:            false,
	} {
		if got := New(&h, nil).skippedSettings([]string{line}, func() []string { return []string{"/etc/smb.conf"} }); (got != nil) != want {
			t.Errorf("%s counts: %t", line, !want)
		}
	}
}

func TestSupervisorThatGivesUpObjects(t *testing.T) {
	for line, want := range map[string]bool{
		"INFO gave up: web entered FATAL state, too many start retries too quickly": true,
		"cannot start replication: connection refused, giving up":                   false,
		"giving up root privileges":                                                 false,
	} {
		if got := abandoned([]entry{{text: line, fromUnit: true}}); (got != nil) != want {
			t.Errorf("%q objects: %t", line, !want)
		}
	}
}
