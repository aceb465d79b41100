package confirm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const machineID = "m-a"

// fakeMachine simulates a machine, its timers and the server that probes it. The content of /etc/rules decides its connectivity: with
// "closed" no port is reachable, with "dead" it cannot reach a server either, and with "open" everything works.
type fakeMachine struct {
	t        *testing.T
	host     host.Host
	linked   bool
	armed    []string
	disarmed int
	// step counts the calls of crashPoint, which surround the agent's side effects. The agent crashes when step reaches crashAt.
	crashAt, step int
	calls         int
	admits        func(uint16, netip.Addr) bool
	slow          time.Duration
	applyErr      error
	fingerprint   string
}

// crashed is the panic value that simulates a crash of the agent.
type crashed struct{}

func (w *fakeMachine) crashPoint() {
	w.step++
	if w.step == w.crashAt {
		panic(crashed{})
	}
}

const rules = "/etc/rules"

func newFakeMachine(t *testing.T) *fakeMachine {
	t.Helper()
	h, commands, _ := hosttest.New(t)
	commands.Answer("reload", "")
	w := &fakeMachine{t: t, host: h, linked: true, fingerprint: "new"}
	if err := os.MkdirAll(filepath.Join(h.Root, "etc"), 0o755); err != nil {
		t.Fatal(err)
	}
	w.write("open")
	return w
}

func (w *fakeMachine) write(content string) {
	w.t.Helper()
	if err := w.host.WriteFile(rules, []byte(content), host.Attributes{Mode: 0o640, Owner: &host.Owner{UID: os.Getuid(), GID: os.Getgid()}}); err != nil {
		w.t.Fatal(err)
	}
}

func (w *fakeMachine) content() string {
	data, err := w.host.ReadFile(rules)
	if err != nil {
		w.t.Fatal(err)
	}
	return string(data)
}

func (w *fakeMachine) confirmer() *Confirmer {
	w.t.Helper()
	c, err := New(Config{Host: &w.host, Dialer: w, Timers: w, Linked: func() bool { return w.linked }, MachineID: machineID,
		Undo: []string{"agent", "undo"}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		w.t.Fatal(err)
	}
	return c
}

func (w *fakeMachine) Confirm(_ context.Context, ports []uint32) ([]*agentv1.Reach, error) {
	w.calls++
	w.crashPoint()
	state := w.content()
	if state == "dead" {
		return nil, errors.New("no route to host")
	}
	var list []*agentv1.Reach
	for _, p := range ports {
		r := &agentv1.Reach{Port: p, Observer: "s1", Address: "10.0.0.1"}
		switch {
		case state == "closed":
			r.Error = "timeout"
		case p == Port:
			r.Greeting = machineID
		case p == blockedPort:
			r.Error = "timeout"
		default:
			r.Greeting = "SSH-2.0-OpenSSH"
		}
		list = append(list, r)
	}
	return list, nil
}

func (w *fakeMachine) Arm(_ context.Context, name string, after time.Duration, command []string) error {
	w.crashPoint()
	w.armed = append(w.armed, fmt.Sprint(name, " ", after, " ", command))
	w.crashPoint()
	return nil
}

func (w *fakeMachine) Disarm(context.Context, string) error {
	w.crashPoint()
	w.disarmed++
	return nil
}

// change is a guarded resource that writes the file.
type change struct {
	*fakeMachine
	to string
}

func (c change) Name() string { return "rules/all" }
func (c change) Check(context.Context) (converge.Change, error) {
	if c.content() == c.to {
		return converge.Change{}, nil
	}
	return converge.Change{Diff: "differs"}, nil
}

func (c change) Apply(ctx context.Context) error {
	c.crashPoint()
	c.write(c.to)
	c.crashPoint()
	if c.slow > 0 {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(c.slow):
		}
	}
	return c.applyErr
}
func (c change) Traits() converge.Traits { return converge.Traits{Guard: c.guard} }
func (c change) guard() converge.Guard {
	return converge.Guard{Fingerprint: c.fingerprint + c.to, Inbound: []uint16{22, 8080}, Undo: c.undo}
}
func (c change) undo(context.Context) (converge.Undo, error) {
	c.crashPoint()
	saved := converge.SavedFile{Path: rules, Content: []byte(c.content()), Mode: 0o640, UID: os.Getuid(), GID: os.Getgid()}
	return converge.Undo{Files: []converge.SavedFile{saved}, Commands: [][]string{{"reload", "now"}}}, nil
}

// Safeguard: A change that cuts a machine off is undone.
func TestConfirm(t *testing.T) {
	tests := []struct {
		name    string
		prepare func(w *fakeMachine)
		to      string // the rules that the change writes
		err     string // what the error says; empty for none
		want    string // what the file says then
		armed   bool   // whether the watchdog timer is started
	}{
		{"good", nil, "open", "", "open", true},
		{"nothing reached before", func(w *fakeMachine) { w.write("closed") }, "closed", "", "closed", true},
		{"inbound is lost", nil, "closed", "rolled back: port", "open", true},
		{"all is lost", nil, "dead", "rolled back: no server could be reached: no route to host", "open", true},
		{"not linked", func(w *fakeMachine) { w.linked = false }, "closed", "waits for a server", "open", false},
		{"no fresh connection before", func(w *fakeMachine) { w.write("dead") }, "open", "waits for a server", "dead", false},
		{"apply fails", func(w *fakeMachine) { w.applyErr = errors.New("no disk") }, "closed", "no disk", "open", true},
		{"apply hangs", func(w *fakeMachine) { w.slow = time.Hour }, "closed", "not made within 40s", "open", true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newFakeMachine(t)
				if tt.prepare != nil {
					tt.prepare(w)
				}
				begin := time.Now()
				err := w.confirmer().Apply(t.Context(), change{w, tt.to})
				if tt.err == "" && err != nil || tt.err != "" && (err == nil || !strings.Contains(err.Error(), tt.err)) {
					t.Fatalf("error %v, want %q", err, tt.err)
				}
				if got := w.content(); got != tt.want {
					t.Errorf("the machine is %s, want %s", got, tt.want)
				}
				if (len(w.armed) == 1) != tt.armed || tt.armed && w.armed[0] != "provisionr-undo 1m30s [agent undo]" {
					t.Errorf("armed %q, want the watchdog armed: %v", w.armed, tt.armed)
				}
				if tt.armed && w.disarmed != 1 {
					t.Errorf("disarmed %d times, want 1", w.disarmed)
				}
				if took := time.Since(begin); took >= watchdogAfter {
					t.Errorf("took %s, want less than the watchdog's delay", took)
				}
				if p, err := (records{&w.host}).pending(); p != nil || err != nil {
					t.Errorf("still pending: %v, %v", p, err)
				}
			})
		})
	}
}

func TestOnceConfirmedIsRepairedWithoutAsking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeMachine(t)
		c := w.confirmer()
		must(t, c.Apply(t.Context(), change{w, "open"}))
		w.linked, w.calls = false, 0
		w.write("closed")
		must(t, w.confirmer().Apply(t.Context(), change{w, "open"}))
		if w.calls != 0 || w.content() != "open" {
			t.Errorf("%d probes, rules %s; want 0 and open", w.calls, w.content())
		}
		if s := ReadStatus(&w.host); len(s.Confirmed) != 1 || s.Pending != "" {
			t.Errorf("status = %+v, want one confirmed and none pending", s)
		}
	})
}

func TestRejectedIsNotTriedAgainSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeMachine(t)
		c := w.confirmer()
		first := c.Apply(t.Context(), change{w, "closed"})
		calls := w.calls
		again := w.confirmer().Apply(t.Context(), change{w, "closed"})
		if first == nil || again == nil || first.Error() != again.Error() || w.calls != calls || errs.HintOf(first) != errs.HintOf(again) ||
			errs.HintOf(again) == "" {
			t.Errorf("%v, then %v, with %d more probes; want the same error and hint without a probe", first, again, w.calls-calls)
		}
		w.fingerprint = "newer"
		if err := c.Apply(t.Context(), change{w, "open"}); err != nil {
			t.Errorf("another desired state: %v", err)
		}
		w.fingerprint = "new"
		time.Sleep(61 * time.Minute)
		if err := c.Apply(t.Context(), change{w, "closed"}); err == nil || w.calls == calls {
			t.Errorf("after an hour it is not tried: %v", err)
		}
	})
}

// A port need not stay reachable if the new rules deliberately block the only source that reached it.
func TestBlockedSourcesNeedNotConfirm(t *testing.T) {
	for _, admitted := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := newFakeMachine(t)
			w.admits = func(port uint16, source netip.Addr) bool {
				return admitted || port != 8080 || source.String() != "10.0.0.1"
			}
			c := w.confirmer()
			before, err := c.probePorts(t.Context(), []uint16{22, 8080})
			must(t, err)
			got := c.requiredPorts(converge.Guard{Admits: w.admits}, before)
			if (got[8080] != nil) != admitted || got[22] == nil || got[Port] == nil {
				t.Errorf("admitted %v: required %v", admitted, got)
			}
		})
	}
}

// TestCrashAnywhere crashes the agent at each step of a change in turn. Afterwards the watchdog, the restarted agent or both must leave
// the machine reachable, with no change pending.
// Safeguard: A change that cuts a machine off is undone even if the agent crashes.
func TestCrashAnywhere(t *testing.T) {
	for _, by := range []string{"watchdog", "agent", "both"} {
		for _, to := range []string{"closed", "open"} {
			for step := 1; ; step++ {
				ended := false
				synctest.Test(t, func(t *testing.T) {
					w := newFakeMachine(t)
					w.write("open")
					w.crashAt = step
					ended = completes(func() { _ = w.confirmer().Apply(t.Context(), change{w, to}) })
					w.crashAt = 0
					pending, err := (records{&w.host}).pending()
					must(t, err)
					if w.content() == "closed" && (pending == nil || len(w.armed) == 0) {
						t.Fatalf("step %d: the machine is cut off and nothing brings it back", step)
					}
					if by != "agent" {
						_, err = Undo(t.Context(), &w.host, "not confirmed in time")
						must(t, err)
					}
					if by != "watchdog" {
						_, err = Recover(t.Context(), &w.host)
						must(t, err)
					}
					if w.content() != "open" {
						t.Fatalf("step %d by %s: the machine is %s", step, by, w.content())
					}
					if p, err := (records{&w.host}).pending(); p != nil || err != nil {
						t.Errorf("step %d: still pending: %v %v", step, p, err)
					}
				})
				if ended {
					break
				}
			}
		}
	}
}

// completes calls f and reports whether it returned without a simulated crash.
func completes(f func()) (ended bool) {
	defer func() {
		if p := recover(); p != nil {
			if _, ok := p.(crashed); !ok {
				panic(p)
			}
		}
	}()
	f()
	return true
}

// If the watchdog has already undone a change, a delayed agent must not record it as confirmed.
func TestWatchdogIsQuicker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeMachine(t)
		c := w.confirmer()
		p, err := c.arm(t.Context(), change{w, "open"}, change{w, "open"}.guard())
		must(t, err)
		undone, err := Undo(t.Context(), &w.host, "not confirmed in time")
		if err != nil || undone == nil {
			t.Fatalf("Undo = %v, %v; want the change undone", undone, err)
		}
		if err := c.markConfirmed(t.Context(), p); err == nil || !strings.Contains(err.Error(), "rolled back") {
			t.Errorf("markConfirmed = %v, want rolled back", err)
		}
		if err := c.Apply(t.Context(), change{w, "open"}); err == nil || !strings.Contains(err.Error(), "not confirmed in time") {
			t.Errorf("Apply = %v, want the watchdog's rejection", err)
		}
	})
}

// A change stays if the agent crashed after recording the confirmation but before removing the undo record.
func TestConfirmedIsNotUndone(t *testing.T) {
	w := newFakeMachine(t)
	c := w.confirmer()
	p, err := c.arm(t.Context(), change{w, "closed"}, change{w, "closed"}.guard())
	must(t, err)
	w.write("closed")
	must(t, c.records.recordDecision(p, nil))
	must(t, c.records.write(undoPath, p))
	undone, err := Undo(t.Context(), &w.host, "late")
	if undone != nil || err != nil || w.content() != "closed" {
		t.Errorf("Undo = %v, %v with rules %s; want nothing undone", undone, err, w.content())
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
