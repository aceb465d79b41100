//go:build machine

package rollouts

//test:run release

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

const certifiedPool = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: app}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  certificates: [{path: /etc/tls, lifetime: %s}]
  files: [{path: /etc/app.conf, content: managed}]
  services:
    - {name: app, content: "[Service]\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target\n", restartOn: [/etc/tls]}
  rollout:
    windows: [{from: "%s", to: "%s"}]
`

// TestBrakesDoNoHarm checks the two cases in which the passing of time must not break a machine.
func TestBrakesDoNoHarm(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.DrainQuickly()
	opens := time.Now().UTC().Add(12 * time.Hour)
	manifest := func(lifetime string) string {
		return fmt.Sprintf(certifiedPool, lifetime, opens.Format("15:04"), opens.Add(time.Hour).Format("15:04"))
	}
	d.ApplyAndWait(manifest("1h"))

	t.Run("a certificate is renewed outside the window", func(t *testing.T) {
		d := d.ForTest(t)
		process := harness.ShellArgs("app-1", "systemctl show -P InvocationID app")
		before := d.CLI(process...)
		d.ApplyAndWait(manifest("2h")) // Another lifetime makes the renewal due at once.
		if d.CLI(process...) == before {
			t.Error("the service still runs with the old certificate")
		}
	})
	t.Run("a hold stays when its time is up", func(t *testing.T) {
		d := d.ForTest(t)
		d.CLI("machine", "hold", "app-1", "--reason", "editing", "--for", "5s")
		d.Eventually("the agent is held", time.Minute, func() error {
			_, err := d.TryCLI(harness.ShellArgs("app-1", "/usr/local/lib/provisionr/provisionr-agent status | grep editing")...)
			return err
		})
		d.CLI(harness.ShellArgs("app-1", "echo mine > /etc/app.conf")...)
		d.WaitForOutput("HoldOverdue", "events")
		if _, out := d.CLIExitCode("status"); !strings.Contains(out, "is held for longer than planned") {
			t.Errorf("status does not report the hold:\n%s", out)
		}
		d.ExpectOutput("mine", "exec", "app-1", "--", "cat", "/etc/app.conf")

		d.CLI("machine", "hold", "app-1", "--reason", "editing", "--for", "1s", "--auto-release")
		d.WaitForOutput("managed", "exec", "app-1", "--", "cat", "/etc/app.conf")
	})
}
