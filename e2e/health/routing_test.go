//go:build machine

package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

const routedPoolManifest = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: db}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  checks:
    - {name: answers, command: [test, "!", -e, /run/broken]}
    - {name: streaming, gateOnly: true, command: [test, "!", -e, /run/no-primary]}
`

// TestChecksAndNames follows a pool's name, on the server and on a machine, while more and more of its checks fail.
//
//test:run release
func TestChecksAndNames(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.ApplyAndWait(routedPoolManifest)
	machines, settings := d.MachinesBySlot("db"), d.Settings()
	expectInName := func(slots ...string) {
		t.Helper()
		var want []string
		for _, slot := range slots {
			want = append(want, machines[slot].Status.Address)
		}
		slices.Sort(want)
		d.Eventually(fmt.Sprint("the name has ", slots), time.Minute, func() error {
			onServer := harness.RunOnHost(t, "dig", "+short", "-p", settings["DNS_PORT"], "@"+settings["DNS_ADDRESS"], "db.provisionr.internal")
			onMachine, _ := d.TryCLI("exec", "db-1", "--", "sh", "-c", "getent hosts db.provisionr.internal | cut -d' ' -f1")
			for _, got := range []string{onServer, onMachine} {
				if !slices.Equal(slices.Sorted(strings.FieldsSeq(got)), want) {
					return fmt.Errorf("got %q on the server and %q on db-1, want %v", onServer, onMachine, want)
				}
			}
			return nil
		})
	}

	d.CLI("exec", "db-2", "--", "touch", "/run/no-primary")
	d.WaitForOutput("check.streaming", "get", "pool", "db", "-o", "json")
	expectInName("db-1", "db-2")

	d.CLI("exec", "db-1", "--", "touch", "/run/broken")
	expectInName("db-2")

	d.CLI("exec", "db-2", "--", "touch", "/run/broken")
	t.Log(d.WaitForOutput("it stays in the shared names, because no machine is in service", "status"))
	expectInName("db-1", "db-2")

	d.CLI("exec", "db-1", "--", "rm", "/run/broken")
	expectInName("db-1")
}
