package vitals_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/converge/vitals"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	app = "app.service"

	fine        = agentv1.FailureKind_FAILURE_KIND_UNSPECIFIED
	stepFailure = agentv1.FailureKind_FAILURE_KIND_STEP
	crashLoop   = agentv1.FailureKind_FAILURE_KIND_CRASH_LOOP
	starting    = agentv1.FailureKind_FAILURE_KIND_STARTING
	jobFailure  = agentv1.FailureKind_FAILURE_KIND_JOB
)

// machine is a fake machine with a monitor of its systemd units. listed are the services in its manifest, of which the first is under
// test. The monitor calls a unit shaky if it has only just gone down or come up, so that it is too early to judge it.
type machine struct {
	*testing.T
	host     host.Host
	commands *hosttest.Commands
	units    *hosttest.Units
	monitor  *vitals.Monitor
	listed   []*agentv1.Service
	changes  chan vitals.Change
}

// withRunningUnit calls f, in virtual time, with a machine on which the listed unit has just started.
func withRunningUnit(t *testing.T, listed string, f func(*machine)) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{T: t, listed: []*agentv1.Service{{Name: listed, Running: true}}, changes: make(chan vitals.Change, 1000)}
		m.host, m.commands, m.units = hosttest.New(t)
		m.restartAgent()
		m.start(listed)
		f(m)
	})
}

func (m *machine) restartAgent() {
	m.monitor = vitals.New(&m.host, func(c vitals.Change) { m.changes <- c })
	m.monitor.Set("web-1", m.listed)
}

func (m *machine) edit(unit string, f func(*host.Detail)) {
	d, _ := m.units.Inspect(m.Context(), unit)
	d.Load = "loaded"
	f(&d)
	m.units.SetDetail(unit, d)
}

func (m *machine) setState(unit, active, sub string) {
	m.edit(unit, func(d *host.Detail) { d.Active, d.Sub = active, sub })
}

func (m *machine) start(unit string) {
	m.setState(unit, "inactive", "dead")
	_ = m.units.Start(m.Context(), unit)
}

func (m *machine) fail(unit string) {
	m.edit(unit, func(d *host.Detail) {
		d.Active, d.Sub, d.Result, d.Status, d.Exited = "failed", "failed", "exit-code", 1, true
	})
}

// autoRestart crashes and restarts the unit between two looks.
func (m *machine) autoRestart() {
	m.edit(app, func(d *host.Detail) { d.Restarts, d.Invocation, d.Since = d.Restarts+1, d.Invocation+"+", time.Now() })
}

// deploy simulates the agent starting the unit with a version of its files.
func (m *machine) deploy(version string) {
	m.look()
	m.monitor.Starting(m.listed[0].Name, map[string]string{"/etc/conf": version}, true)
	m.start(m.listed[0].Name)
}

func (m *machine) look() vitals.Status {
	m.Helper()
	s, err := m.monitor.Look(m.Context(), m.listed[0].Name)
	if err != nil {
		m.Fatal(err)
	}
	return s
}

// expectAfter inspects the unit, waits for d, inspects it again and checks the kind of failure.
func (m *machine) expectAfter(d time.Duration, want agentv1.FailureKind) vitals.Status {
	m.Helper()
	m.look()
	time.Sleep(d)
	s, got := m.look(), fine
	if s.Failure != nil {
		got = s.Failure.Kind
	}
	if got != want {
		m.Fatalf("got %v (%v), want %v", got, s.Failure, want)
	}
	return s
}

func TestCrashLoopIsFoundWhoeverRestartsTheUnit(t *testing.T) {
	for name, crash := range map[string]func(*machine){
		"systemd, unseen": (*machine).autoRestart,
		"systemd, after a long wait": func(m *machine) {
			m.setState(app, "activating", "auto-restart")
			m.look()
			time.Sleep(10 * time.Minute)
			m.setState(app, "active", "running")
			m.autoRestart()
		},
		"the agent": func(m *machine) { m.fail(app); m.deploy("1") },
		"the agent, after a clean exit": func(m *machine) {
			m.edit(app, func(d *host.Detail) { d.Active, d.Exited = "inactive", true })
			m.deploy("1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRunningUnit(t, app, func(m *machine) {
				m.deploy("1")
				m.expectAfter(8*time.Second, fine)
				crash(m)
				for range 5 {
					m.look()
					time.Sleep(8 * time.Second)
					crash(m)
					if s := m.expectAfter(8*time.Second, crashLoop); s.Serves || s.Shaky {
						m.Errorf("got %+v, want it neither serving nor shaky", s)
					}
				}
				m.expectAfter(time.Minute, fine)
			})
		})
	}
}

func TestIsolatedCrashIsNotAFailure(t *testing.T) {
	withRunningUnit(t, app, func(m *machine) {
		m.deploy("1")
		for range 5 {
			m.expectAfter(time.Hour, fine)
			m.autoRestart()
			if !m.expectAfter(time.Second, fine).Shaky || m.expectAfter(vitals.Steady, fine).Shaky {
				m.Error("want it shaky until it has run steadily")
			}
		}
	})
}

func TestThirdCrashOfAnOldServiceIsALoop(t *testing.T) {
	withRunningUnit(t, app, func(m *machine) {
		m.deploy("1")
		m.expectAfter(time.Hour, fine)
		for _, want := range []agentv1.FailureKind{fine, fine, crashLoop} {
			m.autoRestart()
			m.expectAfter(2*time.Minute, want)
		}
	})
}

func TestLongRunEndsAStreakAlsoIfItIsStopped(t *testing.T) {
	withRunningUnit(t, app, func(m *machine) {
		m.deploy("1")
		m.expectAfter(time.Second, fine)
		m.autoRestart()
		m.expectAfter(time.Hour, fine)
		m.start(app)
		m.expectAfter(time.Second, fine)
		m.autoRestart()
		m.expectAfter(time.Second, fine)
	})
}

func TestRestartsOnRequestAreNoCrashes(t *testing.T) {
	withRunningUnit(t, app, func(m *machine) {
		m.deploy("1")
		for range 5 {
			m.setState(app, "inactive", "dead")
			m.expectAfter(time.Second, fine)
			m.start(app)
			m.expectAfter(time.Second, fine)
		}
	})
}

func TestChangedFilesEndALoop(t *testing.T) {
	withRunningUnit(t, app, func(m *machine) {
		for range 3 {
			m.deploy("bad")
			m.fail(app)
		}
		if got, want := m.expectAfter(0, crashLoop).Failure.Cause, "crash loop: exited with status 1"; got != want {
			m.Errorf("got %q, want %q", got, want)
		}
		looped := m.monitor.Loops(app)
		m.deploy("good")
		m.expectAfter(0, starting)
		if loops := m.monitor.Loops(app); !looped || loops {
			m.Errorf("got a loop before: %v, after: %v, want one only before", looped, loops)
		}
		if m.expectAfter(vitals.Steady, fine).Shaky {
			m.Error("it is still shaky")
		}
	})
}

func TestSlowStartIsNotWaitingForARestart(t *testing.T) {
	for sub, want := range map[string]agentv1.FailureKind{"start-pre": starting, "start": starting, "auto-restart": stepFailure} {
		withRunningUnit(t, app, func(m *machine) {
			m.setState(app, "activating", sub)
			if s := m.expectAfter(time.Hour, want); len(s.Down) > 0 {
				m.Errorf("%s: got %q to start, want it left to systemd", sub, s.Down)
			}
		})
	}
}

// A listed unit is down if one of its required parts is. Each case gives the listed unit's relation to db@main.service (owner), the
// state of that service (part), and whether the listed unit is then down. A part is required if it both starts and stops with the unit,
// or if a target wants it. A socket's service may be idle, but must not have failed.
func TestPartsCountAsTheListedUnit(t *testing.T) {
	const part = "db@main.service"
	parts := []string{part}
	for _, c := range []struct {
		name, listed string
		owner        host.Detail
		part         host.Detail
		down         bool
	}{
		{"failed part", "db.service", host.Detail{Parts: parts, Wants: parts}, unit("failed"), true},
		{"stopped part", "db.service", host.Detail{Parts: parts, Wants: parts}, unit("inactive"), true},
		{"running part", "db.service", host.Detail{Parts: parts, Wants: parts}, unit("active"), false},
		{"manual part", "db.service", host.Detail{Parts: parts}, unit("inactive"), false},
		{"mere dependency", "db.service", host.Detail{Wants: parts}, unit("failed"), false},
		{"wanted by a target", "db.target", host.Detail{Wants: parts}, unit("failed"), true},
		{"unmet condition", "db.target", host.Detail{Wants: parts}, host.Detail{Unit: unit("inactive").Unit, Skipped: true}, false},
		{"failed behind a socket", "db.socket", host.Detail{Triggers: parts}, unit("failed"), true},
		{"idle behind a socket", "db.socket", host.Detail{Triggers: parts}, unit("inactive"), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			withRunningUnit(t, c.listed, func(m *machine) {
				c.owner.Unit = host.Unit{Load: "loaded", Active: "active", Sub: "exited"}
				m.units.SetDetail(c.listed, c.owner)
				m.units.SetDetail(part, c.part)
				m.look()
				time.Sleep(time.Minute)
				s := m.look()
				if (s.Failure != nil) != c.down || s.Serves == c.down || slices.Equal(s.Down, parts) != c.down {
					m.Errorf("got %+v, want down: %v", s, c.down)
				}
			})
		})
	}
}

func unit(active string) host.Detail {
	return host.Detail{Unit: host.Unit{Load: "loaded", Active: active}, Invocation: "1"}
}

// Some units stay active after their start command exits, and are down once its daemon has gone. Processes of a reload or of a wrapper
// unit are not that daemon, so their exit must not be treated as a crash.
func TestOnlyAStartLeavesADaemon(t *testing.T) {
	for name, busy := range map[string]func(*host.Detail){
		"a reload command":       func(d *host.Detail) { d.Active, d.Sub = "reloading", "reload" },
		"what a reload has left": func(d *host.Detail) { d.Latecomers = true },
		"a wrapper's helper":     func(d *host.Detail) { d.Oneshot, d.Parts = true, []string{"part.service"} },
	} {
		withRunningUnit(t, app, func(m *machine) {
			m.edit(app, func(d *host.Detail) { d.Detached, d.Populated = "/bin/true", true; busy(d) })
			m.expectAfter(time.Minute, fine)
			m.edit(app, func(d *host.Detail) { d.Active, d.Sub, d.Populated = "active", "exited", false })
			if s := m.look(); !s.Sound() {
				m.Errorf("%s was taken for a daemon: %+v", name, s)
			}
		})
	}
}

// An init script's unit stays active without any process. That is a failure only if the script had left a daemon running, which the
// monitor remembers across a restart of the agent.
func TestScriptIsDownOnlyIfItHadADaemon(t *testing.T) {
	for had, want := range map[bool]agentv1.FailureKind{true: stepFailure, false: fine} {
		withRunningUnit(t, app, func(m *machine) {
			m.edit(app, func(d *host.Detail) { d.Detached, d.Populated = "/etc/init.d/app start", had })
			m.expectAfter(time.Minute, fine)
			m.restartAgent()
			m.edit(app, func(d *host.Detail) { d.Sub, d.Populated = "exited", false })
			if s := m.expectAfter(time.Minute, want); s.Serves == had {
				m.Errorf("had a daemon: %v; got %+v", had, s)
			}
		})
	}
}

func TestFailedJobStaysUntilARunSucceeds(t *testing.T) {
	withRunningUnit(t, "app.timer", func(m *machine) {
		m.edit("app.timer", func(d *host.Detail) { d.Triggers = []string{app} })
		m.edit(app, func(d *host.Detail) { d.Oneshot = true })
		m.expectAfter(time.Minute, fine)
		for range 4 {
			m.start(app)
			m.fail(app)
			if s := m.expectAfter(0, jobFailure); len(s.Down) > 0 || s.Shaky {
				m.Errorf("got %+v, want nothing to start or wait for", s)
			}
		}
		m.setState(app, "activating", "start")
		m.expectAfter(time.Hour, jobFailure)
		m.setState(app, "inactive", "dead")
		m.expectAfter(0, fine)
	})
}

// The monitor does not poll. It notices a crash only after Touch, and then ends the shaky period by its own timer.
func TestMonitorNeedsOnlySignals(t *testing.T) {
	withRunningUnit(t, app, func(m *machine) {
		ctx, cancel := context.WithCancel(m.Context())
		defer time.Sleep(time.Second)
		defer cancel()
		go m.monitor.Run(ctx)
		collectChanges := func() (all string) {
			time.Sleep(time.Hour)
			for len(m.changes) > 0 {
				c := <-m.changes
				all += fmt.Sprintf("shaky=%v,repair=%v ", c.Shaky, c.Repair)
			}
			return all
		}
		collectChanges()
		m.fail(app)
		if got := collectChanges(); got != "" {
			m.Errorf("without a signal: got %q, want no look", got)
		}
		m.monitor.Touch(app)
		if got, want := collectChanges(), "shaky=true,repair=true shaky=false,repair=true "; got != want {
			m.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestAliasIsFollowedUnderItsRealName(t *testing.T) {
	const id = "app-server.service"
	withRunningUnit(t, app, func(m *machine) {
		m.edit(app, func(d *host.Detail) { d.ID = id })
		m.look()
		if got := (<-m.changes).Parts; !slices.Contains(got, id) {
			m.Errorf("got %q to watch, want %s", got, id)
		}
		m.fail(app)
		if got, want := m.expectAfter(time.Minute, stepFailure).Failure.Command, "provisionr logs web-1 app-server"; got != want {
			m.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestManualRecoveryIsAnnouncedOnce(t *testing.T) {
	withRunningUnit(t, app, func(m *machine) {
		m.expectAfter(time.Minute, fine)
		m.fail(app)
		m.expectAfter(time.Minute, stepFailure)
		m.start(app)
		m.expectAfter(time.Minute, fine)
		m.expectAfter(time.Minute, fine)
		recoveries := 0
		for len(m.changes) > 0 {
			if (<-m.changes).Recovered {
				recoveries++
			}
		}
		if recoveries != 1 {
			m.Errorf("got %d recoveries, want 1", recoveries)
		}
	})
}

// journald may store a short-lived process's lines without an invocation ID. They are matched by time and by syslog name or unit, while
// lines of other units and invocations are excluded.
func TestLinesThatJournaldCouldNotPlaceExplainAFailure(t *testing.T) {
	withRunningUnit(t, app, func(m *machine) {
		m.commands.Answer("journalctl", `{"MESSAGE":"failed!","_PID":"6","__REALTIME_TIMESTAMP":"5000000"}`)
		m.commands.Answer("journalctl --since @4.900000 --until @5.100000", `{"MESSAGE":"invalid key","_PID":"7","SYSLOG_IDENTIFIER":"web"}
			{"MESSAGE":"in line 3","_PID":"7","SYSLOG_IDENTIFIER":"sh","_SYSTEMD_UNIT":"web.service"}
			{"MESSAGE":"of another unit","_PID":"8","SYSLOG_IDENTIFIER":"web","_SYSTEMD_UNIT":"other.service"}
			{"MESSAGE":"of another run","_PID":"9","_SYSTEMD_UNIT":"web.service","_SYSTEMD_INVOCATION_ID":"def"}`)
		f := m.monitor.ExplainReload(m.Context(), "web.service", host.Detail{ID: "web.service", Invocation: "abc"}, time.Now())
		if f.Cause != "cannot reload web.service: invalid key" || len(f.Evidence) != 3 {
			m.Errorf("got %+v, want the cause invalid key and three lines of evidence", *f)
		}
	})
}

// The time of a unit's last change is converted from systemd's clock, so no two inspections agree on it. An announcement starts a round of
// proofs, which inspects the unit again.
func TestInspectingAQuietUnitAnnouncesNothing(t *testing.T) {
	withRunningUnit(t, app, func(m *machine) {
		m.edit(app, func(d *host.Detail) { d.Changed = time.Now() })
		m.expectAfter(time.Hour, fine)
		before := len(m.changes)
		m.edit(app, func(d *host.Detail) { d.Changed = d.Changed.Add(time.Microsecond) })
		if m.look(); len(m.changes) != before {
			t.Error("a unit that has not changed was announced")
		}
	})
}
