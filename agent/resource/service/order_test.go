package service_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// unitWith returns a service whose [Unit] section has the given lines.
func unitWith(name, lines string) *agentv1.Service {
	return &agentv1.Service{Name: name, Content: new("[Unit]\n" + lines + "\n")}
}

func TestUnitsStartInTheirDeclaredOrder(t *testing.T) {
	for want, services := range map[string][]*agentv1.Service{
		"start b, start a": {unitWith("a.service", "After=x.service \\\n  b.service"), unitWith("b.service", "")},
		"start c, start b, start a": {unitWith("a.service", "After=b.service"), unitWith("b.service", ""),
			unitWith("c.service", "Before=b.service")},
		"start b@1, start a@1": {{Name: "a@1.service"}, unitWith("a@.service", "After=b@%i.service"), {Name: "b@1.service"}},
		// A cycle must not keep either unit from starting.
		"start y, start x": {unitWith("x.service", "After=y.service"), unitWith("y.service", "After=x.service")},
		// A timer always comes after its service, despite Before=.
		"start a, start a.timer": {unitWith("a.timer", "Before=a.service"), unitWith("a.service", "")},
	} {
		if err := newRig(t, services...).convergeExpectingJobs(want).Err(); err != nil {
			t.Errorf("%s: %v", want, err)
		}
	}
}

func TestPackagedUnitsRestartInOrderThroughUnlistedOnesAndAliases(t *testing.T) {
	on := []string{"/etc/f"}
	r := newRig(t, &agentv1.Service{Name: "app.service", RestartOn: on}, &agentv1.Service{Name: "mysql.service", RestartOn: on})
	r.editUnit("app.service", func(d *host.Detail) { d.After = []string{"data.target"} })
	r.editUnit("data.target", func(d *host.Detail) { d.After = []string{"mariadb.service"} })
	r.editUnit("mysql.service", func(d *host.Detail) { d.ID = "mariadb.service" })
	r.convergeExpectingJobs("start mysql, start app")
	r.setFiles("/etc/f", "new")
	r.convergeExpectingJobs("restart mysql, restart app")
}

func TestEarlierUnitThatFailsBlocksNothing(t *testing.T) {
	r := newRig(t, unitWith("a.service", "After=b.service"), unitWith("b.service", ""))
	r.units.Fail("start b.service", errors.New("failed"))
	r.convergeExpectingJobs("start b, start a")
}

// A service waits for the manifest's commands, except for a command that runs after some service and does not name this one in Before.
func TestServiceComesAfterCommands(t *testing.T) {
	r := newRig(t, &agentv1.Service{Name: "app.service"})
	db := []string{"db.service"}
	r.pool.Commands = []*agentv1.Command{{Name: "early"}, {Name: "late", After: db}, {Name: "named", After: db, Before: []string{"app.service"}}}
	after := r.resources()[1].Traits().After
	for name, want := range map[string]bool{"command/early": true, "command/late": false, "command/named": true} {
		if got := slices.Contains(after, name); got != want {
			t.Errorf("after %s: got %v, want %v", name, got, want)
		}
	}
}

// A command that lists the service in Before restarts it, but only after the command has run, which writes build.ran, and only once the
// machine may interrupt its services.
func TestCommandThatHasRunRestartsByTurn(t *testing.T) {
	r := newRig(t, &agentv1.Service{Name: "app.service"})
	r.convergeExpectingJobs("start app")
	r.pool.Commands = []*agentv1.Command{{Name: "build", Before: []string{"app.service"}}}
	r.convergeExpectingJobs("")
	hosttest.Write(t, r.host, "var/lib/provisionr-agent/commands/build.ran", "1")
	r.restartsForbidden = true
	r.convergeExpectingJobs("")
	r.restartsForbidden = false
	r.convergeExpectingJobs("restart app")
}
