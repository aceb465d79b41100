//go:build machine && long

package health

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	// pastCaches is how long an outage goes on after `status` has named it. Clients would by then notice a name that was withdrawn.
	pastCaches = 35 * time.Second
	// pastSilence exceeds the two minutes for which servers wait for a silent agent or provider.
	pastSilence = 130 * time.Second
	// pastAllDeadlines exceeds the 30 minutes after which a machine that is silent or does not converge may be replaced.
	pastAllDeadlines = 31 * time.Minute
	// skipTwoDays makes the daily reading of the repositories due.
	skipTwoDays = "cd /var/lib/provisionr-agent; touch -d '2 days ago' apt-updated apt-answer"
)

// TestOutages takes away each outside thing in turn. The client must always reach the same two processes, and `status` must name the cause.
func TestOutages(t *testing.T) {
	t.Parallel()
	w := newOutageWorld(t)
	w.awaitCalm()
	for _, o := range []struct {
		name    string
		begin   func() (end func())
		atLeast time.Duration
		cause   string
	}{
		{"expired_key", w.expireKey, 0, `why: .*key has expired.*apt\.example\.com`},
		{"repository", w.silenceRepository, 0, `why: .*an archive cannot be reached.*apt\.example\.com`},
		{"download_site", w.silenceDownloads, 0, `why: .*cannot fetch.*downloads\.example\.com`},
		{"time_server", w.silenceTime, 0, `why: .*\.253 does not answer`},
		{"upstream_DNS", w.silenceNames, 0, `why: .*no upstream DNS server answers: .*\.253`},
		{"backup_repository", w.silenceBackups, 0, `why: .*cannot open the repository`},
		{"cloud_API", w.failCloud, pastSilence, `Provider cloud does not answer.*\s+why: .*503 Service Unavailable`},
		{"servers", w.killServers, pastSilence, `cannot reach a server`},
		{"agents", w.stopAgents, pastSilence, `why: .*the agent is silent.*\s+next: it is neither restarted nor replaced`},
	} {
		w.run(t, o.name, func() {
			before := w.rounds()
			w.endure(o.begin, o.atLeast, o.cause)
			w.awaitCalm()
			w.wantUnharmed(before)
		})
	}
	w.run(t, "reboot_without_download_site", w.rebootWithoutDownloads)
}

// TestLastingOutages keeps outages up until every default deadline has passed.
func TestLastingOutages(t *testing.T) {
	t.Parallel()
	for _, o := range []struct {
		name  string
		begin func(*outageWorld) (end func())
		cause string
	}{
		{"everything_outside", (*outageWorld).failEverythingOutside, `stays in the shared names`},
		{"agents", (*outageWorld).stopAgents, `the agent is silent`},
	} {
		t.Run(o.name, func(t *testing.T) {
			t.Parallel()
			w := newOutageWorld(t)
			w.awaitCalm()
			before := w.rounds()
			w.endure(func() func() { return o.begin(w) }, pastAllDeadlines, o.cause)
			w.awaitCalm()
			w.wantUnharmed(before)
		})
	}
}

func (w *outageWorld) failEverythingOutside() (end func()) {
	ends := []func(){w.expireKey(), w.silenceBackups(), w.silenceDownloads(), w.silenceTime(), w.silenceNames(), w.failCloud()}
	return func() {
		for _, end := range slices.Backward(ends) {
			end()
		}
	}
}

// run runs a subtest in which the cluster's helpers report to that subtest.
func (w *outageWorld) run(parent *testing.T, name string, test func()) {
	parent.Run(name, func(t *testing.T) {
		w.T = t
		defer func() { w.T = parent }()
		test()
	})
}

// endure keeps up an outage until `status` has named its cause for a while.
func (w *outageWorld) endure(begin func() (end func()), atLeast time.Duration, cause string) {
	began := time.Now()
	end := begin()
	defer end()
	w.awaitStatus(cause)
	named := time.Since(began)
	time.Sleep(max(pastCaches, atLeast-named)) // The length of the outage is what is tested.
	w.T.Logf("status named the cause after %s:\n%s", named.Round(time.Second), w.awaitStatus(cause))
}

// awaitStatus waits until `status` matches a pattern. A `verify` now and then skips the minutes until the agents' next checks and proofs.
func (w *outageWorld) awaitStatus(pattern string) (screen string) {
	w.T.Helper()
	var verified time.Time
	w.Eventually("status matches "+pattern, 5*time.Minute, func() error {
		if _, screen = w.CLIExitCode("status", "--full"); regexp.MustCompile(pattern).MatchString(screen) {
			return nil
		}
		if time.Since(verified) > 15*time.Second {
			w.CLIExitCode("verify", "web")
			w.CLIExitCode("verify", "client")
			verified = time.Now()
		}
		return errors.New(screen)
	})
	return screen
}

func (w *outageWorld) awaitCalm() {
	w.T.Helper()
	w.awaitStatus(`3 of 3 machines ready.*\s+Nothing needs a person`)
	w.WaitForOutput("0 failed, 0 not provable", "verify", "web") // After an outage of the servers, this waits for the agents.
}

// wantUnharmed checks that each round since the given ones was answered by the same two processes, and that the machines are the first ones.
func (w *outageWorld) wantUnharmed(before []string) {
	want, counts := before[len(before)-1], map[string]int{}
	for _, result := range w.rounds()[len(before):] {
		counts[result]++
	}
	if len(counts) != 1 || counts[want] == 0 || strings.Count(want, "web-") != 2 {
		w.T.Errorf("want only the answers of two processes, which were %q; got these, so many times: %v", want, counts)
	}
	w.T.Logf("%d calls were answered", 2*counts[want])
	for _, m := range w.Machines("web") {
		if m.Metadata.Name != w.first[m.Spec.Slot].Metadata.Name {
			w.T.Errorf("%s has the new machine %s", m.Spec.Slot, m.Metadata.Name)
		}
	}
}

func (w *outageWorld) expireKey() (end func()) {
	w.keyExpired.Store(true)
	w.onBoth(skipTwoDays)
	return func() {
		w.keyExpired.Store(false)
		w.onBoth(skipTwoDays)
	}
}

func (w *outageWorld) silenceRepository() (end func()) {
	restore := w.lab.Silence(vendorPort)
	w.onBoth(skipTwoDays)
	return func() {
		restore()
		w.onBoth(skipTwoDays)
	}
}

// silenceDownloads also deletes the download, because a machine that has it never asks the site.
func (w *outageWorld) silenceDownloads() (end func()) {
	end = w.lab.Silence(downloadPort)
	w.onBoth("rm /opt/prices")
	return end
}

// silenceTime also restarts chrony, which would otherwise trust its last measurements for eight polls of up to 17 minutes.
func (w *outageWorld) silenceTime() (end func()) {
	end = w.lab.Silence(123)
	w.onBoth("systemctl try-restart chrony")
	return end
}

func (w *outageWorld) silenceNames() (end func()) {
	w.lab.AddRecord("payments.example.com. A " + w.Subnet.Gateway())
	end = w.lab.Silence(53)
	w.onBoth("! timeout 5 getent ahostsv4 payments.example.com")
	return end
}

func (w *outageWorld) silenceBackups() (end func()) {
	restore := w.lab.Silence(backupPort)
	w.ExpectFailure("cannot open the repository", "backup", "run", "web")
	return func() {
		restore()
		w.CLI("backup", "run", "web")
	}
}

func (w *outageWorld) failCloud() (end func()) {
	path := w.WriteFile(cloudDownFile, "")
	return func() {
		if err := os.Remove(path); err != nil {
			w.T.Error(err)
		}
	}
}

func (w *outageWorld) killServers() (end func()) {
	w.Kill()
	return w.Start
}

func (w *outageWorld) stopAgents() (end func()) {
	everywhere := func(script string) {
		w.onBoth(script)
		w.on("client-1", script)
	}
	everywhere("systemctl stop provisionr-agent")
	return func() { everywhere("systemctl start provisionr-agent") }
}

// rebootWithoutDownloads checks that a step that keeps failing does not keep a rebooted machine from serving again.
func (w *outageWorld) rebootWithoutDownloads() {
	before := w.rounds()
	end := w.silenceDownloads()
	defer end()
	w.on("web-1", "systemd-run --on-active=1 --timer-property=AccuracySec=1 systemctl reboot")
	w.Eventually("the client reaches both machines, and a new process on web-1", 4*time.Minute, func() error {
		rounds := w.rounds()
		if last := rounds[len(rounds)-1]; last == before[len(before)-1] || strings.Count(last, "web-") != 2 {
			return fmt.Errorf("it gets %q\n%s", last, w.CLI("status", "--full"))
		}
		return nil
	})
}
