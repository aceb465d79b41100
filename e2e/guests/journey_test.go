//go:build machine

package guests

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// A journey is the scenario that every fake cloud runs. It applies the pool that `provisionr init` prints, and takes its machine,
// app-1, through stages such as adding disks, rebooting and replacement. After each stage the pool must be proven (`provisionr verify`
// passes), and the data on its kept disks, which outlive a machine, must be intact.
type journey struct {
	*cluster
	world *testEnv
	cloud *runningCloud
	// manifest grows from stage to stage.
	manifest string
	// dataChecks verify the files on the kept disks. The list is empty until ensureDisks has run.
	dataChecks []check
	// baked says whether new machines must boot from a baked image.
	baked bool
	// began is when the current stage began.
	began time.Time
}

// startJourney starts a cloud, and a cluster that has its Provider and Network.
func startJourney(t *testing.T, p profile) *journey {
	w := newTestEnv(t)
	cloud := w.start(p)
	j := &journey{cluster: startCluster(t, w, cloud), world: w, cloud: cloud}
	j.manifest = j.initManifest(cloud)
	j.cli("apply", "-f", j.saveManifest(j.manifest), "--only", "Provider,Network", "--yes")
	return j
}

// runJourney runs the stages as subtests. Each creates the pool if it needs to, so -run may select any of them.
func runJourney(t *testing.T, p profile) {
	j := startJourney(t, p)
	j.step(t, "plan", j.plan)
	j.stage(t, "init", j.applyDefaults)
	j.stage(t, "disks", j.ensureDisks)
	j.stage(t, "lease", j.renewLease)
	j.stage(t, "reboot", j.reboot)
	j.stage(t, "stop", j.stopAndStart)
	if j.cloud.Account.Bakes {
		j.stage(t, "bake", j.bake)
	}
	j.stage(t, "replace", j.replace)
	if j.cloud.Account.Reclaim != nil {
		j.step(t, "spot", j.reclaim)
	}
}

// stage runs act as a subtest, waits until the pool is proven, and runs the data checks and the cloud's own checks.
func (j *journey) stage(t *testing.T, name string, act func()) {
	j.step(t, name, func(c *cluster) {
		j.cluster, j.began = c, time.Now()
		act()
		j.awaitProven()
		j.expect(slices.Concat(j.dataChecks, j.cloud.Account.Checks)...)
		if after := j.cloud.Account.After[name]; after != nil {
			after(j)
		}
	})
}

// guest returns the virtual machine of app-1.
func (j *journey) guest() *guest {
	j.t.Helper()
	address := j.machine().Status.Address
	g := j.world.guestAt(address)
	if g == nil {
		j.t.Fatalf("no guest has the address of app-1, %s", address)
	}
	return g
}

// apply adds settings to the pool.
func (j *journey) apply(settings ...string) {
	j.t.Helper()
	j.manifest = withSettings(j.manifest, settings...)
	j.applyToOneMachine(j.manifest)
}

// plan has the provider check the first and the last manifest, before anything boots.
func (j *journey) plan(c *cluster) {
	last := withSettings(withSettings(j.manifest, twoKeptDisks...), fmt.Sprint("bake: ", j.cloud.Account.Bakes))
	if j.cloud.Account.Reclaim != nil {
		last = withSettings(last, spotCapacity)
	}
	for _, manifest := range []string{j.manifest, last} {
		if _, err := c.tryCLI("plan", "-f", c.saveManifest(manifest)); !foundChanges(err) {
			c.t.Fatalf("want a plan with changes, got %v", err)
		}
	}
}

// applyDefaults applies the unmodified manifest, checks that app-1 reaches app-2 and that SSH works, and then scales the pool to one
// machine.
func (j *journey) applyDefaults() {
	j.cliWithProgress("apply", "-f", j.saveManifest(j.manifest), "--yes")
	j.awaitProven()
	j.expect(check{
		Command: `bash -c 'exec 3<>/dev/tcp/app-2.provisionr.internal/80; printf "GET /\r\n" >&3; grep -o "Hello from app-2" <&3'`,
		Want:    "Hello from app-2",
	})
	if out, err := j.tryCLI("ssh", "admin@app-1", "--", "sudo -n id -un"); out != "root\n" {
		j.t.Errorf("sudo over SSH prints %q, want root: %v", out, err)
	}
	j.cliWithProgress("scale", "app", "1", "--yes", "--wait")
}

// ensureDisks gives the pool its kept disks and writes to them, unless that has been done.
func (j *journey) ensureDisks() {
	if len(j.dataChecks) == 0 {
		j.apply(twoKeptDisks...)
		j.awaitProven()
		j.dataChecks = j.writeData()
	}
}

func (j *journey) reboot() {
	j.expectAnotherBoot(func() { j.cli("machine", "reboot", "app-1") })
}

// stopAndStart switches the machine off from inside. The server must start it through the cloud's API.
func (j *journey) stopAndStart() {
	j.expectAnotherBoot(func() { j.sh("systemd-run --on-active=3 --timer-property=AccuracySec=1 systemctl poweroff") })
	if err := j.findEvent(j.began, "MachineStarted"); err != nil {
		j.t.Error(err)
	}
}

// expectAnotherBoot calls interrupt, and checks that the same machine boots again. New SSH host keys would mean that cloud-init mistook
// it for a new instance.
func (j *journey) expectAnotherBoot(interrupt func()) {
	j.ensureDisks()
	const identity = "cat /etc/machine-id /etc/ssh/ssh_host_*_key.pub; hostname"
	before, sameIdentity := j.machine(), check{identity, j.sh(identity)}
	interrupt()
	after := j.awaitMachine("app-1 has booted again", func(m machine) bool { return m.Status.Agent.BootID != before.Status.Agent.BootID })
	if after.Metadata != before.Metadata {
		j.t.Errorf("machine %s was replaced by %s", before.Metadata.Name, after.Metadata.Name)
	}
	j.expect(sameIdentity, check{"journalctl -b -q -o cat _PID=1 | grep 'ordering cycle'", ""})
}

// bake enables baking, which builds an image with the pool's packages installed, and waits for the result.
func (j *journey) bake() {
	j.ensureDisks()
	j.apply("bake: true")
	j.eventually("the bake has ended", func() error {
		if failures := j.eventsSince(j.began, "BakeFailed"); len(failures) > 0 {
			j.t.Errorf("the bake has failed: %s", failures)
			return nil
		}
		err := j.findEvent(j.began, "ImageBaked")
		j.baked = err == nil
		return err
	})
}

// replace replaces app-1, and checks that the new machine has the same packages but a new identity. If the cloud has spot capacity,
// switching to it causes the replacement. This stage must follow "stop", because powering off terminates an EC2 spot instance.
func (j *journey) replace() {
	j.ensureDisks()
	const packages, identity = "dpkg-query --show", "cat /etc/machine-id; cut -d' ' -f2 /etc/ssh/ssh_host_*_key.pub"
	before, samePackages, oldIdentity := j.machine(), check{packages, j.sh(packages)}, j.sh(identity)
	if j.cloud.Account.Reclaim != nil {
		j.apply(spotCapacity)
	} else {
		j.cli("machine", "replace", "app-1", "--yes")
	}
	after := j.awaitMachine("app-1 is another machine", func(m machine) bool { return m.Metadata != before.Metadata })
	if j.baked && after.Status.Launch.BakedFrom == "" {
		j.t.Error("the new machine did not boot from the baked image")
	}
	j.expect(samePackages)
	for part := range strings.FieldsSeq(j.sh(identity)) {
		if strings.Contains(oldIdentity, part) {
			j.t.Errorf("the new machine has the ID or host key %s of the old one", part)
		}
	}
}

// renewLease renews the machine's DHCP lease, and checks that this changes no setting that the agent manages.
func (j *journey) renewLease() {
	j.ensureDisks()
	renewed := time.Now()
	if err := j.guest().renewLease(); errors.Is(err, errNoLease) {
		j.t.Skip("the machine has a static address")
	} else {
		j.must(err)
	}
	if _, err := j.tryCLI("plan", "--machines", "app"); err != nil {
		j.t.Errorf("the machine differs after the renewal: %v", err)
	}
	// Delete a managed file as a marker. Repairs are reported in order, so any repair that the renewal caused arrives before the
	// marker's.
	const page = "/var/www/html/index.html"
	ofPage := func(message string) bool { return strings.Contains(message, page) }
	j.sh("rm " + page)
	var repairs []string
	j.eventually("the agent has restored "+page, func() error {
		if repairs = j.eventsSince(renewed, "DriftRepaired"); !slices.ContainsFunc(repairs, ofPage) {
			return fmt.Errorf("the repairs are %q", repairs)
		}
		return nil
	})
	if others := slices.DeleteFunc(repairs, ofPage); len(others) > 0 {
		j.t.Errorf("the renewal has caused drift: %q", others)
	}
}

// reclaim gives the machine a spot notice, and expects that its successor is launched. To save a boot, the journey ends there.
func (j *journey) reclaim(c *cluster) {
	j.cluster = c
	if !strings.Contains(j.manifest, spotCapacity) {
		j.apply(spotCapacity)
	}
	if !j.machine().Status.Launch.Choice.Spot {
		j.t.Fatal("app-1 is not a spot machine")
	}
	noticed := time.Now()
	j.must(j.cloud.Account.Reclaim(j.guest().instance().ID))
	j.eventually("another machine is launched", func() error { return j.findEvent(noticed, "MachineLaunching") })
	j.must(errors.Join(j.findEvent(noticed, "MachineNotice"), j.findEvent(noticed, "MachineDraining")))
}
