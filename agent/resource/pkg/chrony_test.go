package pkg

import (
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/formertime"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

// The agent may install chrony in place of the machine's time daemon, here ntpsec. When the machine leaves its cluster, leave swaps
// them back, but only if the manifest did not request chrony ("implied") and no other installed package would change. If one would,
// leave returns a message for the operator instead.
func TestLeaveRemovesOnlyOurChrony(t *testing.T) {
	const ours = `{"implied":true,"packages":["ntpsec"]}`
	for name, c := range map[string]struct {
		// record is the saved formertime.Record, plan is extra output of apt-get's simulation, and note is the expected message.
		record, plan, note string
		// exchanged means that chrony should be purged and ntpsec started.
		exchanged bool
	}{
		"the agent brought it": {record: ours, exchanged: true},
		"the pool lists it":    {record: `{"packages":["ntpsec"]}`},
		"nothing is recorded":  {},
		"a package needs it":   {record: ours, plan: "Remv ceph [1]\n", note: "changes package ceph"},
		"it takes an upgrade":  {record: ours, plan: "Inst libc6 [1] (2 Debian)\n", note: "apt-get install chrony- ntpsec"},
	} {
		h, commands, units := hosttest.New(t)
		hosttest.Write(t, h, statusPath, "Package: chrony\nStatus: install ok installed\nArchitecture: all\nVersion: 4\n\n")
		hosttest.Write(t, h, formertime.Path, c.record)
		commands.Answer("apt-get", "Remv chrony [4]\nInst ntpsec (1 Debian)\n"+c.plan)
		units.Set("ntpsec.service", host.Unit{Load: "loaded", Active: "inactive", File: "enabled"})
		note, err := leave(t.Context(), &desired.State{}, &h)
		purged := slices.ContainsFunc(commands.Lines(), func(line string) bool { return strings.Contains(line, "--purge") })
		u, _ := units.Unit(t.Context(), "ntpsec.service")
		if err != nil || !strings.Contains(note, c.note) || purged != c.exchanged || u.Runs() != c.exchanged {
			t.Errorf("%s: %q, %v; ntpsec is %s after %q; want %+v", name, note, err, u.Active, commands.Lines(), c)
		}
	}
}
