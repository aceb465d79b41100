//go:build machine

package guests

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// shutdownLimit is how long a guest may ignore its power button before it loses power.
const shutdownLimit = 2 * time.Minute

// A guest is the QEMU virtual machine that backs one instance of a fake cloud. The supervisor (supervisor_test.go) stores the
// instance's latest state in wanted, and the guest starts, stops and changes its disks to match.
type guest struct {
	cloud *runningCloud
	// dir has the files console and events, and the socket for testdata/shell.
	dir    string
	wanted atomic.Pointer[instance]
	end    func()

	mu sync.Mutex
	// links is nil while the guest has no power.
	links []*link
}

func (g *guest) instance() instance { return *g.wanted.Load() }

func (g *guest) powered() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.links != nil
}

func (g *guest) setLinks(links []*link) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.links = links
}

// shell runs a command as root and returns its output. It needs neither the network nor the agent.
func (g *guest) shell(command string) (string, error) {
	return runProgram("testdata/shell", g.dir, command)
}

// console returns all that the guest has written to its console.
func (g *guest) console() string { return g.readFile("console") }

func (g *guest) readFile(name string) string {
	text, _ := os.ReadFile(filepath.Join(g.dir, name)) // A guest that never had power has no files.
	return string(text)
}

// record adds a line to the guest's events, which help to explain a failure.
func (g *guest) record(format string, args ...any) {
	if events, err := os.OpenFile(filepath.Join(g.dir, "events"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600); err == nil {
		fmt.Fprintln(events, time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
		events.Close()
	}
}

func (g *guest) reportIfFailed() {
	if t := g.cloud.world.t; t.Failed() {
		last := func(text string) string { return text[max(0, len(text)-6<<10):] }
		t.Logf("the console of %s ends with\n%s\nand its events with\n%s", g.instance().ID, last(g.console()), last(g.readFile("events")))
	}
}

// syncPowerState runs QEMU whenever the instance should be running, and reports power-offs to the fake cloud, until ctx ends.
func (g *guest) syncPowerState(ctx context.Context) error {
	if err := os.Mkdir(g.dir, 0o700); err != nil {
		return err
	}
	for ; ctx.Err() == nil; time.Sleep(pollInterval) {
		i := g.instance()
		if !i.Running {
			continue
		}
		earlier := len(g.console())
		if err := g.runUntilOff(ctx, i); err != nil {
			return err
		}
		// A reboot gets a new QEMU, because the old one would take a minute to overwrite the code that it has translated.
		if strings.Contains(g.console()[earlier:], "reboot: Restarting system") && g.instance().Running {
			continue
		}
		unchanged := func() bool { return ctx.Err() == nil && !g.shouldShutDown(i) }
		if ctx.Err() == nil && g.instance().Restarts == i.Restarts && g.cloud.PoweredOff != nil {
			g.cloud.PoweredOff(i.ID)
		}
		// A guest that has switched itself off stays off until its cloud starts it.
		for unchanged() {
			time.Sleep(pollInterval)
		}
	}
	return nil
}

// shouldShutDown reports whether the cloud has stopped or restarted the instance since it got power.
func (g *guest) shouldShutDown(atPowerOn instance) bool {
	now := g.instance()
	return !now.Running || now.Restarts != atPowerOn.Restarts
}

// runUntilOff runs one QEMU process until it exits. If the cloud stops or restarts the instance, it presses the power button and allows
// shutdownLimit for a clean shutdown.
func (g *guest) runUntilOff(ctx context.Context, i instance) error {
	q := &emulator{guest: g, plugged: map[string]*pluggedDisk{}}
	defer q.close()
	if err := q.start(i); err != nil {
		return err
	}
	g.cloud.world.t.Logf("%s %s has power; its directory is %s", time.Now().Format(time.TimeOnly), i.ID, g.dir)
	var shutdownDeadline <-chan time.Time
	for {
		select {
		case <-q.exited:
			return q.failure
		case <-shutdownDeadline:
			return nil
		case <-ctx.Done():
			if shutdownDeadline == nil {
				return nil
			}
			// Let the shutdown finish, because the cloud has already reported a clean stop and an image may be copied from the disk.
			pollUntil(shutdownLimit, q.hasExited)
			return nil
		case <-time.After(pollInterval):
		}
		var err error
		switch {
		case shutdownDeadline != nil:
		case g.shouldShutDown(i):
			shutdownDeadline = time.After(shutdownLimit)
			err = q.runMonitorCommand("system_powerdown")
		default:
			err = q.syncDisks(g.instance().Disks)
		}
		// A command also fails if the guest switches itself off just then.
		if err != nil && !pollUntil(5*time.Second, q.hasExited) {
			return err
		}
	}
}
