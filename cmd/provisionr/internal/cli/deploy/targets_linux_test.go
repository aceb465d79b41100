package deploy

import (
	"strings"
	"testing"
)

// The URL of a notification target is a credential. It must go into targetsFile instead of the world-readable systemd drop-in.
func TestTargetsStayOutOfTheUnit(t *testing.T) {
	h := &host{server: server{flags: []string{"--notify=https://chat.test/KEY"}}}

	// outdated reports whether the server needs a restart.
	h.dropIn, h.targets = h.dropInFor(h.program), "https://chat.test/KEY"
	if strings.Contains(h.dropIn, "KEY") || !strings.Contains(h.dropIn, targetsFile) || h.outdated() {
		t.Errorf("want the file instead of the URL and no restart, got:\n%s", h.dropIn)
	}

	// A changed URL needs a restart, although the drop-in stays the same.
	h.flags[0] += "2"
	if !h.outdated() {
		t.Error("outdated = false after the URL changed, want true")
	}
}

// If the server fails to restart with new notification targets, the previous file of targets must be restored.
//
// The test runs functions of host.sh, the script that `cluster up` runs on hosts. "with_targets TEXT change PROGRAM DROPIN" writes TEXT
// to the file and restarts the server. The first four lines stub out the system, so that a restart succeeds only if the file contains
// "good". After the failed attempt with "bad", the file must contain "good" again, with mode 640.
func TestFailedRestartBringsTheTargetsBack(t *testing.T) {
	newPackagedHost(t, currentPackage).run(`id() { command id -g; }
		serving() { true; }
		last_words() { true; }
		restart() { grep good $targets_file; }
		mkdir -p "${link%/*}"
		(with_targets good change program dropin)
		if (with_targets bad change program dropin); then exit 1; fi
		test "$(cat $targets_file) $(stat -c %a $targets_file)" = "good 640"`)
}
