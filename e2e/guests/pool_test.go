//go:build machine

package guests

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

// A machine has the fields of `provisionr get machines` that the tests read.
type machine struct {
	Metadata struct{ Name string }
	Spec     struct{ Slot, Provider string }
	Status   struct {
		Phase, Reason, Address string
		Agent                  struct{ BootID string }
		Launch                 struct {
			BakedFrom string
			Choice    struct{ Spot bool }
		}
	}
}

// awaitMachine waits until app-1 is ready and meets a condition.
func (c *cluster) awaitMachine(what string, meets func(machine) bool) (found machine) {
	c.t.Helper()
	c.eventually(what, func() error {
		var machines []machine
		c.decode(&machines, "get", "machines")
		for _, found = range machines {
			if found.Spec.Slot == "app-1" && found.Status.Phase == "ready" && meets(found) {
				return nil
			}
		}
		return fmt.Errorf("the machines are %+v", machines)
	})
	return found
}

// machine returns app-1 once it is ready.
func (c *cluster) machine() machine {
	c.t.Helper()
	return c.awaitMachine("app-1 is ready", func(machine) bool { return true })
}

// awaitProven waits until the pool "app" is up to date and `provisionr verify` confirms that its machines match the manifest.
func (c *cluster) awaitProven() {
	c.t.Helper()
	c.eventually("the pool is proven", func() error {
		_, err := c.tryCLI("wait", "pool/app", "--timeout", "1m")
		if err == nil {
			_, err = c.tryCLI("verify", "app")
		}
		return err
	})
}

// An event has the fields of `provisionr events` that the tests read. LastTime is set if it has happened more than once.
type event struct {
	Reason, Message string
	Time, LastTime  time.Time
}

// eventsSince returns the messages of the events with a reason.
func (c *cluster) eventsSince(since time.Time, reason string) (messages []string) {
	c.t.Helper()
	for stream := json.NewDecoder(strings.NewReader(c.cli("events", "--since", "1d", "-o", "json"))); stream.More(); {
		var e event
		c.must(stream.Decode(&e))
		if e.Reason == reason && (e.Time.After(since) || e.LastTime.After(since)) {
			messages = append(messages, e.Message)
		}
	}
	return messages
}

// findEvent returns an error unless an event has happened since a time.
func (c *cluster) findEvent(since time.Time, reason string) error {
	if len(c.eventsSince(since, reason)) == 0 {
		return fmt.Errorf("there is no event %s", reason)
	}
	return nil
}

// sh runs a shell command as root on app-1, through its agent.
func (c *cluster) sh(command string) string {
	c.t.Helper()
	return strings.TrimSpace(c.cli("exec", "app-1", "--", "sh", "-ec", command))
}

// expect runs checks on app-1.
func (c *cluster) expect(checks ...check) {
	c.t.Helper()
	for _, check := range checks {
		out, err := c.tryCLI("exec", "app-1", "--", "sh", "-c", "(\n"+check.Command+"\n) || true")
		if got := strings.TrimSpace(out); err != nil {
			c.t.Error(err)
		} else if got != check.Want {
			c.t.Errorf("`%s` prints %q, want %q", check.Command, got, check.Want)
		}
	}
}

// writeData puts a new file on each of twoKeptDisks. It returns checks that each path has its file, and a disk of its size.
func (c *cluster) writeData() (checks []check) {
	c.t.Helper()
	for path, size := range map[string]string{"/srv/small": "10G", "/mnt/large": "12G"} {
		content := rand.Text()
		c.sh(fmt.Sprintf("cd %s; echo %s >data; sync -f data", path, content))
		checks = append(checks, check{
			Command: fmt.Sprintf("echo $(cat %[1]s/data) $(lsblk -dno SIZE $(findmnt -no SOURCE %[1]s))", path),
			Want:    content + " " + size,
		})
	}
	return checks
}

// explainFailure logs what the cluster knows, if the test has failed.
func (c *cluster) explainFailure() {
	if !c.t.Failed() {
		return
	}
	for _, command := range []string{"status", "events --limit 40", "verify app --cached", "exec app-1 -- journalctl -n40 -u provisionr-agent"} {
		out, _ := c.command(strings.Fields(command)...).CombinedOutput()
		c.t.Logf("provisionr %s\n%s", command, out)
	}
}
