//go:build machine

package servers

//test:run long

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/provisionr/provisionr/client"
	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/releasetest"
	"github.com/provisionr/provisionr/internal/times"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	clusterUpgrade = "how-to/servers/upgrade.md: cluster upgrade -f"
	clusterBack    = "how-to/servers/upgrade.md: cluster upgrade --back"
	clusterFinish  = "how-to/servers/upgrade.md: cluster upgrade --finish"
)

// killAt runs the manual's command ref, and kills it when the delay after has passed since it printed line. Half of the time, its ssh
// processes are killed too.
func (r *rack) killAt(ref, line string, after time.Duration) {
	r.t.Helper()
	cmd := r.command(ref)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	progress, _ := cmd.StderrPipe()
	if err := cmd.Start(); err != nil {
		r.t.Fatal(err)
	}
	victim := cmd.Process.Pid * (1 - 2*rand.N(2)) // A negative PID means the process group.
	r.t.Logf("killing %d, %s after %q", victim, after, line)
	var output string
	for lines := bufio.NewScanner(progress); lines.Scan(); output += lines.Text() + "\n" {
		if strings.Contains(lines.Text(), line) {
			defer time.AfterFunc(after, func() { syscall.Kill(victim, syscall.SIGKILL) }).Stop()
		}
	}
	if err := cmd.Wait(); cmd.ProcessState.Exited() {
		r.t.Fatalf("it ended before it was killed: %v\n%s", err, output)
	}
}

// TestClusterUpKilled kills `cluster up` at many points, and checks that running it again completes the same cluster.
func TestClusterUpKilled(t *testing.T) {
	t.Parallel()
	r := newRack(t, "t-killed", 3)
	began := time.Now()
	out := r.expectSuccess(clusterUp, "3 healthy servers")
	copyTime, _ := time.ParseDuration(regexp.MustCompile(`copy .*\n  done in (.*)`).FindStringSubmatch(out)[1])
	harness.PrintResult("cluster-up-beyond-copying", (time.Since(began) - copyTime).Seconds(), "s", 60)
	r.killAt(clusterDown, "the server on s3", 0)

	const ms = time.Millisecond
	for _, point := range []struct {
		line  string
		after time.Duration
	}{
		{"asking s3", 50 * ms}, {"confirm the system", 300 * ms}, {"copy version", copyTime * 2 / 3}, {"create the cluster", 0},
		{"create the cluster", 700 * ms}, {"join s2", 100 * ms}, {"join s2", 900 * ms}, {"join s3", 0}, {"join s3", 500 * ms}, {"connect this", 0},
	} {
		r.expectSuccess(clusterDown, "no listed host runs a server")
		r.killAt(clusterUp, point.line, point.after)
		const identity = "flock /run/provisionr-cluster/step.lock cat /var/lib/provisionr/identity/member.json 2>/dev/null || true"
		identityBefore := r.runOn(1, identity)
		r.expectSuccess(clusterUp, "3 healthy servers")
		r.expectServers(1, 2, 3)
		if identityBefore != "" && identityBefore != r.runOn(1, identity) {
			t.Fatal("a second cluster was created")
		}
	}
}

// TestClusterChanges edits the file that lists the servers' hosts, and checks that `cluster up` makes the cluster match it.
//
// Safeguard: Nothing is installed on the listed hosts unless they can reach each other.
func TestClusterChanges(t *testing.T) {
	t.Parallel()
	r := newRack(t, "t-changes", 5)
	const filter = "nft 'add table inet test; add chain inet test in { type filter hook input priority 0; }; add rule inet test in %s'"
	r.runOn(3, fmt.Sprintf(filter, "iif != lo tcp dport 7445 reject with tcp reset"))
	r.expectRefusal(clusterUp, "s1: cannot reach s3 at "+r.hosts[3].Address+":7445")
	r.runOn(3, "nft delete table inet test && ! ls /opt/provisionr")
	r.writeClusterFile("s3.example.com", "s3.example.com, advertise: "+r.hosts[2].Address)
	r.expectRefusal(clusterUp, "another host answers")

	t.Log("one server grows to three")
	// Replacing the start of a server's line with "#" comments it out, so this file lists only s2.
	r.writeClusterFile("- {name: s1", "#", "- {name: s3", "#")
	r.expectSuccess(clusterUp, "1 healthy server")
	// This token shows at the end that the cluster's state has survived every change.
	r.CLI("token", "create", "witness")
	r.writeClusterFile("- {name: s1", "#", "- {name: s2", "#")
	r.expectRefusal(clusterUp, "no listed host belongs to it")
	r.writeClusterFile()
	r.expectSuccess(clusterUp, "copy the release of s2 to s1, s3")

	t.Log("the host that created the cluster is lost")
	if err := r.hosts[2].Provider.Terminate(t.Context(), r.hosts[2].ID, ""); err != nil {
		t.Fatal(err)
	}
	delete(r.hosts, 2)
	r.expectRefusal(clusterUp, "cannot ask s2, so nothing was changed")
	writeWithS2OnHost4 := func(oldnew ...string) { r.writeClusterFile(append(oldnew, "s2.example.com", "s4.example.com")...) }
	writeWithS2OnHost4()
	r.expectSuccess(clusterUp, "remove the server s2")
	r.expectServers(1, 3, 4)

	t.Log("the first host loses its data")
	r.runOn(1, "systemctl stop provisionr && rm -r /var/lib/provisionr && systemctl start provisionr")
	r.expectSuccess(clusterUp, "join s1")

	t.Log("the leader moves to another host, and back")
	r.CLI("cluster", "transfer", "s3")
	writeWithS2OnHost4("s3.example.com", "s5.example.com")
	r.expectSuccess(clusterUp, "join s3")
	r.expectServers(1, 4, 5)
	writeWithS2OnHost4()
	r.expectSuccess(clusterUp, "join s3")

	t.Log("flags change")
	writeWithS2OnHost4("servers:", "flags: [--audit-dais=3]\nservers:")
	r.expectRefusal(clusterUp, "audit-dais")
	writeWithS2OnHost4("servers:", "flags: [--log-level=loud]\nservers:")
	r.expectRefusal(clusterUp, "it serves again with its earlier release and flags")
	const flagNeedingQuotes = `--plugin=odd=/a b/"$HOME"/%n\`
	writeWithS2OnHost4("servers:", "flags: ['"+flagNeedingQuotes+"']\nservers:")
	r.expectSuccess(clusterUp, "restart s1, s2, s3")
	if line := r.runOn(3, "cat /proc/$(systemctl show -P MainPID provisionr)/cmdline"); !strings.Contains(line, "\x00"+flagNeedingQuotes+"\x00") {
		t.Errorf("the server runs as %q, want the argument %q", line, flagNeedingQuotes)
	}

	t.Log("all servers are stopped, and a new workstation reaches them only by SSH")
	for n, h := range r.hosts {
		r.runOn(n, "systemctl stop provisionr; "+fmt.Sprintf(filter, "ip saddr "+h.Subnet.Gateway()+" tcp dport 7443 drop"))
	}
	r.CLI("context", "delete", "prod", "--yes")
	r.expectSuccess(clusterUp, "commands go through ssh")
	r.expectServers(1, 3, 4)

	t.Log("three shrink to one, which advertises a name beside systemd-resolved")
	r.writeClusterFile("- {name: s2", "#", "- {name: s3", "#")
	r.expectSuccess(clusterUp, "1 healthy server")
	// No resolver asks the network for this name (RFC 7686).
	r.runOn(1, "echo 127.0.1.1 s1.onion >>/etc/hosts && systemctl start systemd-resolved")
	r.writeClusterFile("- {name: s2", "#", "- {name: s3", "#", "s1.example.com", "s1.example.com, advertise: s1.onion")
	r.expectSuccess(clusterUp, "1 healthy server")
	if harness.RunOnHost(t, "dig", "+short", "@"+r.hosts[1].Address, "ns-s1.provisionr.internal") != r.hosts[1].Address {
		t.Error("the server does not answer with its own address")
	}

	t.Log("the last server is lost, and restored on a bare host from the files that `cluster up` said to keep")
	r.CLI("cluster", "snapshot", "save", r.path("snapshot"))
	harness.RunOnHost(t, "scp", "-F", r.path("ssh_config"), r.path("snapshot"), "s1.example.com:/root")
	r.runOn(1, "cp -r /var/lib/provisionr/identity /opt/provisionr/*/provisionr /root")
	r.expectSuccess(clusterDown, "no listed host runs a server")
	r.runOn(1, "rm -r /var/lib/provisionr && cd /root && ./provisionr server restore snapshot --identity identity --yes")
	writeWithS2OnHost4()
	r.expectSuccess(clusterUp, "start it on the data that is there")
	r.expectServers(1, 3, 4)
	r.WaitForOutput("witness", "token", "list")
	r.CLI("cluster", "resume", "--yes")
}

// setUpServers installs an earlier release on three hosts, at the paths of its package, and creates a cluster with its own commands.
func (r *rack) setUpServers(release version.Release, flags string) {
	for n := 1; n <= 3; n++ {
		harness.RunOnHost(r.t, "sh", "-c", `tar -c -C "$0" . -C "$1" packaging | ssh -F "$2" "$3" tar -xC /tmp --no-overwrite-dir --one-top-level=old`,
			releasetest.Dir(r.t, harness.Binary(""), release), harness.RepoRoot, r.path("ssh_config"), fmt.Sprintf("s%d.example.com", n))
		r.runOn(n, `cd /tmp/old && mv provisionr /usr/bin && install -Dt /usr/lib/provisionr provisionr-* && cd packaging &&
			install -Dt /usr/share/provisionr root.conf && cp provisionr.service /usr/lib/systemd/system && systemd-sysusers - <sysusers.conf`)
		entry := "--cluster prod"
		if n > 1 {
			entry = fmt.Sprintf("--join-address %s:7443 --join %s", r.hosts[1].Address, r.runOn(1, "provisionr cluster join-token 2>/dev/null"))
		}
		r.runOn(n, fmt.Sprintf("provisionr server setup --name s%d --advertise %s %s %s", n, r.hosts[n].Address, flags, entry))
	}
}

// TestClusterUpgrade tests `cluster upgrade` on servers of the previous release.
//
// Safeguard: An upgrade stops at a server that does not start, and can be resumed, or taken back until it is finished.
func TestClusterUpgrade(t *testing.T) {
	last := version.Previous
	r := newRack(t, "t-upgrade", 4)
	r.setUpServers(last, "--audit-days 33")
	if out := r.expectSuccess(clusterUp, "take --bootstrap from s1"); strings.Contains(out, "restart") {
		t.Error("servers that match the file were restarted")
	}
	r.runOn(1, "! grep bootstrap /etc/default/provisionr")
	expectVersions := func(release version.Release, servers int, level uint32) {
		t.Helper()
		out := r.CLI("cluster", "members", "-o", "wide")
		if strings.Count(out, " "+release.Version) != servers || !strings.Contains(r.CLI("cluster", "info"), version.Level(level)) {
			t.Fatalf("want %d servers of %s at level %d:\n%s%s", servers, release.Version, level, out, r.CLI("cluster", "info"))
		}
	}

	// The baseline for the upgrade is the slowest write while a server is killed.
	stop := r.startWriter()
	r.runOn(1, "systemctl kill --signal=KILL provisionr")
	r.expectSuccess(clusterUp, "3 healthy servers")
	electionPause := stop()

	t.Log("the new version does not start on the second server")
	r.CLI("cluster", "transfer", "s1")
	stop = r.startWriter()
	const breakingDropIn = "/etc/systemd/system/provisionr.service.d/hurdle.conf"
	r.runOn(3, `printf '[Service]\nInaccessiblePaths=/opt\n' | install -Dm644 /dev/stdin `+breakingDropIn)
	r.expectRefusal(clusterUpgrade, "stopped at s3")
	expectVersions(last, 2, last.Level)
	r.expectRefusal(clusterFinish, "without --finish")
	r.runOn(3, "rm "+breakingDropIn)
	r.killAt(clusterUpgrade, "restarting s3", time.Second)
	r.expectSuccess(clusterUpgrade, "0 differences")
	expectVersions(version.Current, 3, last.Level)
	r.runOn(1, `test -s /var/lib/provisionr/before-upgrade.snapshot && grep -q audit-days=33 /proc/$(systemctl show -P MainPID provisionr)/cmdline`)
	pause := stop()

	t.Log("a host is replaced, and then all go back")
	r.writeClusterFile("s3.example.com", "s4.example.com")
	r.expectSuccess(clusterUp, "--back")
	stop = r.startWriter()
	r.expectSuccess(clusterBack, "s3 runs version "+last.Version)
	expectVersions(last, 3, last.Level)

	r.expectSuccess(clusterUpgrade, "--finish")
	r.expectSuccess(clusterFinish, fmt.Sprint("feature level ", version.Current.Level))
	expectVersions(version.Current, 3, version.Current.Level)
	r.expectRefusal(clusterBack, "cannot go back")
	harness.PrintResult("cluster-upgrade-longest-write", max(pause, stop()).Seconds(), "s", electionPause.Round(time.Millisecond).Seconds())

	t.Log("the server starts with its data and flags after its package is purged")
	r.runOn(2, `rm -r /usr/bin/provisionr /usr/share/provisionr /usr/lib/systemd/system/provisionr.service &&
		sh /tmp/old/packaging/postremove purge && systemctl is-enabled provisionr && systemctl stop provisionr`)
	r.expectSuccess(clusterUp, "3 healthy servers")
	r.runOn(2, `grep -q audit-days=33 /proc/$(systemctl show -P MainPID provisionr)/cmdline`)
	r.expectSuccess(clusterDown, "the package provisionr")
}

// startWriter creates users until stop is called. stop checks that no write failed or was lost, and returns the slowest write's
// duration.
func (r *rack) startWriter() (stop func() time.Duration) {
	r.t.Setenv("PROVISIONR_CONFIG", r.path("config.yaml"))
	config, err := client.LoadConfig("")
	if err != nil {
		r.t.Fatal(err)
	}
	c, err := client.Connect(config)
	if err != nil {
		r.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(r.t.Context())
	prefix := fmt.Sprintf("w%d-", time.Now().Unix())
	var written int
	var longest time.Duration
	var writer sync.WaitGroup
	writer.Go(func() {
		defer c.Close()
		for ; err == nil && times.Sleep(ctx, 100*time.Millisecond); written++ {
			manifest := fmt.Appendf(nil, "{apiVersion: provisionr/v1, kind: User, metadata: {name: %s%d}, spec: {role: viewer}}", prefix, written)
			objects, _ := client.ParseManifest(os.DevNull, manifest)
			began := time.Now()
			_, err = c.Manifests.Apply(r.t.Context(), &provisionrv1.ApplyRequest{Objects: objects})
			longest = max(longest, time.Since(began))
		}
	})
	return func() time.Duration {
		r.t.Helper()
		cancel()
		writer.Wait()
		if stored := strings.Count(r.CLI("get", "users", "-o", "name"), prefix); err != nil || stored != written {
			r.t.Errorf("%d of %d writes are stored: %v", stored, written, err)
		}
		r.t.Logf("the slowest of %d writes took %s", written, longest)
		return longest
	}
}
