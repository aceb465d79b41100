//go:build machine

package health

//test:run long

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
	// pastCaches is how long an outage continues after `status` has reported it. By then, clients would notice a withdrawn DNS record.
	pastCaches = 35 * time.Second
	// pastSilence exceeds the two minutes for which servers wait for a silent agent or provider.
	pastSilence = 130 * time.Second
	// pastAllDeadlines exceeds the 30 minutes after which a machine that is silent or does not converge may be replaced.
	pastAllDeadlines = 31 * time.Minute
	// skipTwoDays backdates the agent's timestamps, so that its daily refresh of the apt repositories is due.
	skipTwoDays = "cd /var/lib/provisionr-agent; touch -d '2 days ago' apt-updated apt-answer"
)

// TestOutages makes each dependency of a pool fail, one at a time. The client must keep reaching the same two processes, and `status`
// must name the cause. Each function that begins an outage returns a function that ends it.
func TestOutages(t *testing.T) {
	t.Parallel()
	w := newOutageFixture(t)
	w.awaitHealthy()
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
		{"upstream_DNS", w.silenceUpstreamDNS, 0, `why: .*no upstream DNS server answers: .*\.253`},
		{"backup_repository", w.silenceBackups, 0, `why: .*cannot open the repository`},
		{"cloud_API", w.failCloud, pastSilence, `Provider cloud does not answer.*\s+why: .*503 Service Unavailable`},
		{"servers", w.killServers, pastSilence, `cannot reach a server`},
		{"agents", w.stopAgents, pastSilence, `why: .*the agent is silent.*\s+next: it is neither restarted nor replaced`},
	} {
		w.run(t, o.name, func() {
			before := w.clientResults()
			w.sustainOutage(o.begin, o.atLeast, o.cause)
			w.awaitHealthy()
			w.expectNoInterruption(before)
		})
	}
	w.run(t, "reboot_without_download_site", w.rebootWithoutDownloads)
}

// TestLastingOutages checks that the service survives outages that last longer than every default deadline.
func TestLastingOutages(t *testing.T) {
	t.Parallel()
	for _, o := range []struct {
		name  string
		begin func(*outageFixture) (end func())
		cause string
	}{
		{"everything_outside", (*outageFixture).failEverythingOutside, `stays in the shared names`},
		{"agents", (*outageFixture).stopAgents, `the agent is silent`},
	} {
		t.Run(o.name, func(t *testing.T) {
			t.Parallel()
			w := newOutageFixture(t)
			w.awaitHealthy()
			before := w.clientResults()
			w.sustainOutage(func() func() { return o.begin(w) }, pastAllDeadlines, o.cause)
			w.awaitHealthy()
			w.expectNoInterruption(before)
		})
	}
}

func (w *outageFixture) failEverythingOutside() (end func()) {
	ends := []func(){w.expireKey(), w.silenceBackups(), w.silenceDownloads(), w.silenceTime(), w.silenceUpstreamDNS(), w.failCloud()}
	return func() {
		for _, end := range slices.Backward(ends) {
			end()
		}
	}
}

// run runs a subtest in which the cluster's helpers report to that subtest.
func (w *outageFixture) run(parent *testing.T, name string, test func()) {
	parent.Run(name, func(t *testing.T) {
		w.T = t
		defer func() { w.T = parent }()
		test()
	})
}

// sustainOutage begins an outage and waits until `status` matches the pattern cause. It ends the outage when pastCaches has passed
// since then, and atLeast since the beginning.
func (w *outageFixture) sustainOutage(begin func() (end func()), atLeast time.Duration, cause string) {
	began := time.Now()
	end := begin()
	defer end()
	w.awaitStatus(cause)
	reportedAfter := time.Since(began)
	time.Sleep(max(pastCaches, atLeast-reportedAfter)) // The length of the outage is what is tested.
	w.T.Logf("status named the cause after %s:\n%s", reportedAfter.Round(time.Second), w.awaitStatus(cause))
}

// awaitStatus waits until the output of `status` matches a pattern, and returns that output. It runs `verify` every 15 seconds, to
// avoid waiting minutes for the agents' next scheduled proofs.
func (w *outageFixture) awaitStatus(pattern string) (output string) {
	w.T.Helper()
	var verified time.Time
	w.Eventually("status matches "+pattern, 5*time.Minute, func() error {
		if _, output = w.CLIExitCode("status", "--full"); regexp.MustCompile(pattern).MatchString(output) {
			return nil
		}
		if time.Since(verified) > 15*time.Second {
			w.CLIExitCode("verify", "web")
			w.CLIExitCode("verify", "client")
			verified = time.Now()
		}
		return errors.New(output)
	})
	return output
}

func (w *outageFixture) awaitHealthy() {
	w.T.Helper()
	w.awaitStatus(`3 of 3 machines ready.*\s+Nothing needs a person`)
	w.WaitForOutput("0 failed, 0 not provable", "verify", "web") // After an outage of the servers, this waits for the agents.
}

// expectNoInterruption checks that the same two processes have answered every round of the client's requests since the results in
// before, and that no machine was replaced.
func (w *outageFixture) expectNoInterruption(before []string) {
	want, counts := before[len(before)-1], map[string]int{}
	for _, result := range w.clientResults()[len(before):] {
		counts[result]++
	}
	if len(counts) != 1 || counts[want] == 0 || strings.Count(want, "web-") != 2 {
		w.T.Errorf("want only the answers of two processes, which were %q; got these answers and counts: %v", want, counts)
	}
	w.T.Logf("%d calls were answered", 2*counts[want])
	for _, m := range w.Machines("web") {
		if m.Metadata.Name != w.originalMachines[m.Spec.Slot].Metadata.Name {
			w.T.Errorf("%s has the new machine %s", m.Spec.Slot, m.Metadata.Name)
		}
	}
}

func (w *outageFixture) expireKey() (end func()) {
	w.keyExpired.Store(true)
	w.runOnWebMachines(skipTwoDays)
	return func() {
		w.keyExpired.Store(false)
		w.runOnWebMachines(skipTwoDays)
	}
}

func (w *outageFixture) silenceRepository() (end func()) {
	restore := w.lab.Silence(vendorPort)
	w.runOnWebMachines(skipTwoDays)
	return func() {
		restore()
		w.runOnWebMachines(skipTwoDays)
	}
}

// silenceDownloads makes the download site unresponsive. It also deletes the downloaded file, because a machine that has the file never
// contacts the site.
func (w *outageFixture) silenceDownloads() (end func()) {
	end = w.lab.Silence(downloadPort)
	w.runOnWebMachines("rm /opt/prices")
	return end
}

// silenceTime makes the NTP server unresponsive. It also restarts chrony, which would otherwise trust its last measurements for eight
// polls of up to 17 minutes.
func (w *outageFixture) silenceTime() (end func()) {
	end = w.lab.Silence(123)
	w.runOnWebMachines("systemctl try-restart chrony")
	return end
}

func (w *outageFixture) silenceUpstreamDNS() (end func()) {
	w.lab.AddRecord("payments.example.com. A " + w.Subnet.Gateway())
	end = w.lab.Silence(53)
	w.runOnWebMachines("! timeout 5 getent ahostsv4 payments.example.com")
	return end
}

func (w *outageFixture) silenceBackups() (end func()) {
	restore := w.lab.Silence(backupPort)
	w.ExpectFailure("cannot open the repository", "backup", "run", "web")
	return func() {
		restore()
		w.CLI("backup", "run", "web")
	}
}

func (w *outageFixture) failCloud() (end func()) {
	path := w.WriteFile(cloudDownFile, "")
	return func() {
		if err := os.Remove(path); err != nil {
			w.T.Error(err)
		}
	}
}

func (w *outageFixture) killServers() (end func()) {
	w.Kill()
	return w.Start
}

func (w *outageFixture) stopAgents() (end func()) {
	everywhere := func(script string) {
		w.runOnWebMachines(script)
		w.runOn("client-1", script)
	}
	everywhere("systemctl stop provisionr-agent")
	return func() { everywhere("systemctl start provisionr-agent") }
}

// rebootWithoutDownloads checks that a failing download does not prevent a rebooted machine from serving again.
func (w *outageFixture) rebootWithoutDownloads() {
	before := w.clientResults()
	end := w.silenceDownloads()
	defer end()
	w.runOn("web-1", "systemd-run --on-active=1 --timer-property=AccuracySec=1 systemctl reboot")
	w.Eventually("the client reaches both machines, and a new process on web-1", 4*time.Minute, func() error {
		rounds := w.clientResults()
		if last := rounds[len(rounds)-1]; last == before[len(before)-1] || strings.Count(last, "web-") != 2 {
			return fmt.Errorf("it gets %q\n%s", last, w.CLI("status", "--full"))
		}
		return nil
	})
}
