package user

import "testing"

func TestTheLastSudoRuleDecides(t *testing.T) {
	entry := func(runAs, options, rule string) string {
		return "\nSudoers entry:\n    RunAsUsers: " + runAs + "\n" + options + "    Commands:\n\t" + rule + "\n"
	}
	const noPassword = "    Options: !authenticate\n"
	own := entry("root", noPassword, "/usr/bin/systemctl restart cron")
	for list, want := range map[string]string{
		entry("ALL", "", "ALL") + own:                           "",
		own + entry("ALL", "", "ALL"):                           "ALL",
		own + entry("ALL", noPassword, "ALL"):                   "",
		own + entry("postgres", "", "ALL"):                      "",
		own + entry("root", "", "/usr/bin/systemctl stop *"):    "",
		own + entry("root", "", "/usr/bin/systemctl restart *"): "/usr/bin/systemctl restart *",
		own + entry("root", noPassword, "!/usr/bin/systemctl"):  "!/usr/bin/systemctl",
	} {
		if got := overridingRule(list, "/usr/bin/systemctl restart cron"); got != want {
			t.Errorf("got %q, want %q for:%s", got, want, list)
		}
	}
}
