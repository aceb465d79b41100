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

	h.readsTargets, h.targets = true, "https://chat.test/KEY"
	h.dropIn = h.dropInFor(h.service())
	if strings.Contains(h.dropIn, "KEY") || !strings.Contains(h.dropIn, targetsFile) || h.outdated() {
		t.Errorf("current release: want the file instead of the URL and no restart, got:\n%s", h.dropIn)
	}

	h.flags[0] += "2"
	if !h.outdated() {
		t.Error("outdated = false after the URL changed, want true")
	}
}

// If the server fails to restart with new notification targets, host.sh restores the previous file. The script stubs out restart, so
// that it succeeds only with the target "good".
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
