package formertime

import (
	"testing"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

// Sources converts the previous time daemon's servers to chrony's syntax. For ntpsec it drops comments and the local reference clock
// 127.127.1.0. For timesyncd, the drop-in's empty NTP= discards "old", and the fallback is not used.
func TestSourcesAreThoseOfTheInstalledDaemon(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, "/etc/ntpsec/ntp.conf", "server -4 a nts\npool b # nts\nserver 127.127.1.0\n#server c\n")
	hosttest.Write(t, h, "/etc/systemd/timesyncd.conf", "[Time]\nNTP=old\nFallbackNTP=spare\n")
	hosttest.Write(t, h, "/etc/systemd/timesyncd.conf.d/site.conf", "NTP=\nNTP=d e\n")
	for daemon, want := range map[string]string{
		"ntpsec":  "server a iburst prefer nts\npool b iburst prefer\n",
		timesyncd: "server d iburst prefer\nserver e iburst prefer\n",
	} {
		if got := Sources(&h, []string{daemon}); got != want {
			t.Errorf("%s: got %q, want %q", daemon, got, want)
		}
	}
}
