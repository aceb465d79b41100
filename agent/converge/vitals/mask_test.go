package vitals_test

import (
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

// A service logs the value of the secret "key" and crashes. The monitor caches the log lines as the failure's cause and evidence, so it
// must mask the secret when it reads them.
func TestRememberedFailureHasNoSecret(t *testing.T) {
	withRunningUnit(t, app, func(m *machine) {
		hosttest.Write(m.T, m.host, host.SecretsDir+"/s-key.1", "hush-hush")
		m.commands.Answer("journalctl", `{"MESSAGE":"denied: hush-hush","_PID":"7"}`)
		m.fail(app)
		if f := m.expectAfter(time.Minute, stepFailure).Failure; f.Cause != "denied: [secret key]" || f.Evidence[0] != f.Cause {
			m.Errorf("got %+v, want the secret masked in the cause and evidence", *f)
		}
	})
}
