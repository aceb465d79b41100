package deploy

import (
	"strings"
	"testing"
)

// The URL of a notification target is a credential. It must go into targetsFile instead of the world-readable systemd drop-in, if the
// server's release can read that file.
func TestTargetsStayOutOfTheUnit(t *testing.T) {
	h := &host{server: server{flags: []string{"--notify=https://chat.test/KEY"}}}

	// An older release cannot read the file, so it keeps the flag.
	h.dropIn = h.dropInFor(h.service())
	if !strings.Contains(h.dropIn, "KEY") || h.outdated() {
		t.Errorf("older release: want the URL in the drop-in and no restart, got:\n%s", h.dropIn)
	}

	// A release that can read the file gets only the file's path. outdated reports whether the server needs a restart.
	h.readsTargets, h.targets = true, "https://chat.test/KEY"
	h.dropIn = h.dropInFor(h.service())
	if strings.Contains(h.dropIn, "KEY") || !strings.Contains(h.dropIn, targetsFile) || h.outdated() {
		t.Errorf("current release: want the file instead of the URL and no restart, got:\n%s", h.dropIn)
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
