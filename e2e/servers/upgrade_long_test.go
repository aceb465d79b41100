//go:build machine

package servers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
	"github.com/provisionr/provisionr/e2e/support/releasetest"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const upgradeSize = 2

// TestUpgrade upgrades three servers of the previous release one at a time, takes them back, upgrades them again and finishes. It then
// upgrades the agents, and gives the pool its package lock. A workflow run must survive, and a change must roll out in between.
//
// Safeguard: An upgrade from the previous release restarts no service and replaces no machine, and can be taken back until it is finished.
//
//test:run release
func TestUpgrade(t *testing.T) {
	u := startRelease(t, version.Previous)
	u.duringWorkflowRun(func() {
		u.expectUndisturbed("a new server leads old ones", func() { u.replaceServers(version.Current, 2); u.makeLeader(2) })
		u.expectUndisturbed("an old server leads new ones", func() { u.replaceServers(version.Current, 1); u.makeLeader(3) })
		u.expectUndisturbed("all servers are new", func() { u.replaceServers(version.Current, 3) })
		u.expectLevel(version.Previous.Level)
		u.rollOut("from new servers to old agents")
		u.expectUndisturbed("all servers go back", func() { u.replaceServers(version.Previous, 1, 2, 3) })
		u.expectUndisturbed("the upgrade is repeated and finished", func() {
			u.replaceServers(version.Current, 1, 2, 3)
			u.CLI("cluster", "upgrade", "--finish", "--yes")
			u.expectLevel(version.Current.Level)
		})
		u.awaitAgentsOf(version.Previous)
		u.expectUndisturbed("the agents are upgraded", func() { u.CLI("agents", "upgrade", "all"); u.awaitAgentsOf(version.Current) })
	})

	packages := u.InstalledPackages("full-1")
	u.expectUndisturbed("the unchanged manifest locks the pool", func() { u.CLI("apply", "--yes", "--timeout", "10m", "-f", u.WriteManifest(u.manifest)) })
	u.ExpectOutput("nginx-light", "lock", "show", "full", "-o", "json")
	u.ExpectPackages(packages, "full")
}

// TestUpgradeFromEarlierRelease stops all three servers of version 0.4.0, and starts the new ones.
//
// Safeguard: Services keep running while a cluster of an earlier release is upgraded, and its agents are upgraded without being asked for.
//
//test:run release
func TestUpgradeFromEarlierRelease(t *testing.T) {
	u := startRelease(t, version.Release{Version: "0.4.0"})
	u.duringWorkflowRun(func() {
		u.replaceAllServers()
		u.WaitForOutput(version.Level(version.Previous.Level), "cluster", "info")
		u.awaitAgentsOf(version.Current)
		u.expectLevel(version.Previous.Level)
		u.expectSameMachines()
	})
	u.expectUndisturbed("the upgrade is finished", func() {
		u.CLI("cluster", "upgrade", "--finish", "--yes")
		u.expectLevel(version.Current.Level)
	})
}

// upgrade is a cluster that is being upgraded from an earlier release to the current one.
type upgrade struct {
	harness.Servers
	// programsDir is the folder from which servers start and offer agents.
	programsDir string
	manifest    string
	// wantFootprint is the expected result of [upgrade.observe].
	wantFootprint map[string]string
}

// startRelease starts a cluster of an earlier release, with a ready pool.
func startRelease(t *testing.T, r version.Release) *upgrade {
	d := harness.NewCluster(t)
	u := &upgrade{Servers: harness.Servers{Cluster: d}, programsDir: t.TempDir()}
	u.install(r)
	d.ServerBinary = filepath.Join(u.programsDir, "provisionr")
	d.Args = slices.Concat(doctest.Args(t, "how-to/servers/members.md: dev --servers"), d.IsolationFlags(),
		[]string{"--dns-port", strconv.Itoa(d.DNSPort(1)), "--agent-dir", u.programsDir})
	t.Cleanup(d.Remove)
	d.Start()
	for n := 1; n <= 3; n++ {
		u.Conns = append(u.Conns, d.Dial(d.APIAddress(n), d.AdminCertificate()))
	}
	u.WaitForVoters()
	sums := harness.ServeDownloads(t, u.Subnet.Gateway())
	u.manifest = fmt.Sprintf(upgradedPool, u.Subnet.Gateway(), sums["archive.gpg"], sums["hello"], sums["app.tar.gz"], upgradeSize,
		harness.DebianMirror(t))
	d.CLIBinary = d.ServerBinary
	d.DisableBaking() // It would only delay the start.
	d.SetSecret("token", harness.SecretValue)
	d.CLI("apply", "--yes", "--timeout", "10m", "-f", d.WriteManifest(u.manifest))
	d.WaitProven("full")
	u.wantFootprint = u.observe()
	return u
}

// programsOf returns the folder with the programs of a release.
func (u *upgrade) programsOf(r version.Release) string {
	if r == version.Current {
		return harness.Binary("")
	}
	return releasetest.Dir(u.T, harness.Binary(""), r)
}

// install replaces the programs as a package manager would: processes that run keep their old file.
func (u *upgrade) install(r version.Release) {
	for _, name := range []string{"provisionr", "provisionr-agent-" + runtime.GOARCH, "provisionr-wireguard-" + runtime.GOARCH} {
		harness.RunOnHost(u.T, "install", filepath.Join(u.programsOf(r), name), u.programsDir)
	}
}

// replaceServers restarts the servers with the given numbers on a release, one at a time.
func (u *upgrade) replaceServers(r version.Release, servers ...int) {
	u.install(r)
	for _, n := range servers {
		u.KillServer(n)
		u.Eventually(fmt.Sprintf("server %d runs version %s", n, r.Version), time.Minute, func() error {
			list, err := provisionrv1.NewClusterServiceClient(u.Conns[n-1]).ListMembers(u.T.Context(), &provisionrv1.ListMembersRequest{})
			for _, m := range list.GetMembers() {
				if m.GetMember().GetMetadata().GetName() == fmt.Sprint("s", n) && strings.HasPrefix(m.GetMember().GetVersion(), r.Version) {
					return nil
				}
			}
			return errors.Join(err, fmt.Errorf("the servers are %v", list))
		})
		u.WaitForVoters()
	}
}

// replaceAllServers stops the three servers at once. `provisionr dev` starts them again a second later, with the current programs.
func (u *upgrade) replaceAllServers() {
	u.install(version.Current)
	for n := 1; n <= 3; n++ {
		pid, err := u.ServerPID(n)
		if err == nil {
			err = syscall.Kill(pid, syscall.SIGTERM)
		}
		if err != nil {
			u.T.Fatalf("cannot stop server %d: %v", n, err)
		}
	}
}

// makeLeader makes the nth server the leader.
func (u *upgrade) makeLeader(n int) {
	if u.Leader() != n {
		u.CLI("cluster", "transfer", fmt.Sprint("s", n))
	}
	if got := u.Leader(); got != n {
		u.T.Fatalf("server %d leads, want %d", got, n)
	}
}

func (u *upgrade) expectLevel(want uint32) {
	info, err := u.ClusterInfo(u.Leader(), leaderRead)
	if got := info.GetCluster().GetFeatureLevel(); got != want {
		u.T.Fatalf("the feature level is %d, want %d: %v", got, want, err)
	}
}

// awaitAgentsOf waits until all machines run the agent of a release.
func (u *upgrade) awaitAgentsOf(r version.Release) {
	want, _, _ := strings.Cut(harness.RunOnHost(u.T, "sha256sum", filepath.Join(u.programsOf(r), "provisionr-agent-"+runtime.GOARCH)), " ")
	for slot := range u.MachinesBySlot("full") {
		u.WaitForOutput(want, harness.ShellArgs(slot, "sha256sum /proc/$(systemctl show -P MainPID provisionr-agent)/exe")...)
	}
}

// footprint prints a line for each thing that a restart, a reload, a reboot or a repeated step would change: a name and its value.
const footprint = `
for unit in $(systemctl list-units --plain --no-legend --state=running '*.service' | cut -d' ' -f1); do
	case $unit in provisionr-agent.service|provisionr-names.service|systemd-*|apt-*|user@*) continue;; esac
	echo $unit $(systemctl show -p MainPID -p InvocationID $unit)
done
stat -c '%n %i %Y' /var/log/once* /usr/local/bin/hello /opt/app/* /etc/full/template /etc/full/secret
find /etc \( -path '/etc/reloaded/*' -o -name '*yearly*' \) -printf '%p %i %T@\n'`

// observe returns the ID and the footprint of each machine.
func (u *upgrade) observe() map[string]string {
	seen := map[string]string{}
	for _, m := range u.Machines("full") {
		seen[m.Metadata.Name] = m.Spec.Slot + " " + m.Status.Phase
		for line := range strings.Lines(u.CLI("exec", m.Spec.Slot, "--", "sh", "-ec", footprint)) {
			name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
			seen[m.Spec.Slot+" "+name] = value
		}
	}
	return seen
}

// disturbances are the reasons of the events that an upgrade must not cause: a change of phase, a new machine, a restart or a repair.
var disturbances = []string{
	"MachineCreated", "MachineConverging", "MachineDegraded", "MachineUnreachable", "MachineDraining", "MachineFailed",
	"MachineQuarantined", "MachineReady", "TurnBegun", "DriftRepaired",
}

// expectUndisturbed runs a step, and fails if a machine is replaced, stops being ready, drops out of its pool's DNS name, or restarts a
// service.
func (u *upgrade) expectUndisturbed(name string, step func()) {
	u.T.Log(name)
	before, err := u.ClusterInfo(1, leaderRead)
	if err != nil {
		u.T.Fatal(err)
	}
	ctx, stop := context.WithCancel(u.T.Context())
	defer stop()
	watched := make(chan error, 1)
	go func() { watched <- u.watchPoolDNS(ctx) }()

	step()
	u.expectSameMachines()
	stop()
	if err := <-watched; err != nil {
		u.T.Error(err)
	}
	since := &provisionrv1.ListEventsRequest{Pool: "full", After: before.GetVersion().GetIndex()}
	list, err := provisionrv1.NewEventServiceClient(u.Conns[u.Leader()-1]).ListEvents(u.T.Context(), since)
	if err != nil {
		u.T.Fatal(err)
	}
	for _, e := range list.GetEvents() {
		if slices.Contains(disturbances, e.GetReason()) {
			u.T.Errorf("a machine was disturbed: %v", e)
		}
	}
}

// expectSameMachines checks that the pool is proven, and has the same machines with the same footprint as before.
func (u *upgrade) expectSameMachines() {
	u.Eventually("all agents are connected", 2*time.Minute, func() error {
		_, err := u.TryCLI("exec", "pool/full", "--", "true")
		return err
	})
	u.WaitProven("full")
	if diff := cmp.Diff(u.wantFootprint, u.observe()); diff != "" {
		u.T.Fatalf("the machines have changed (-want +got):\n%s", diff)
	}
}

// watchPoolDNS queries every server for the pool's DNS name until ctx ends. It fails if an answer lacks a machine, or if no server
// answers.
func (u *upgrade) watchPoolDNS(ctx context.Context) error {
	query := new(dns.Msg).SetQuestion("full.provisionr.internal.", dns.TypeA)
	for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
		answered := false
		for n := 1; n <= 3; n++ {
			reply, err := dns.Exchange(query, net.JoinHostPort(u.Subnet.Gateway(), strconv.Itoa(u.DNSPort(n))))
			if err != nil || !reply.Authoritative {
				continue // The server is restarting.
			}
			if answered = true; len(reply.Answer) != upgradeSize {
				return fmt.Errorf("server %d has %d addresses for the pool, want %d:\n%v", n, len(reply.Answer), upgradeSize, reply)
			}
		}
		if !answered {
			return errors.New("no server answers for the pool's name")
		}
	}
	return nil
}

// rollOut changes the file of one service, which must restart on every machine. Nothing else may change.
func (u *upgrade) rollOut(content string) {
	u.manifest = strings.Replace(u.manifest, "as desired", content, 1)
	u.CLI("apply", "--yes", "--timeout", "5m", "-f", u.WriteManifest(u.manifest))
	got, want := u.observe(), maps.Clone(u.wantFootprint)
	for slot := range u.MachinesBySlot("full") {
		service := slot + " full.service"
		if got[service] == want[service] || got[service] == "" {
			u.T.Errorf("%s has not restarted: it is %q", service, got[service])
		}
		want[service] = got[service]
	}
	if diff := cmp.Diff(want, got); diff != "" {
		u.T.Fatalf("the rollout has changed more than its service (-want +got):\n%s", diff)
	}
	u.wantFootprint = got
}
