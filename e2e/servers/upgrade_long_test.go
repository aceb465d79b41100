//go:build machine && long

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

const upgradeSize = 3

// TestUpgrade upgrades three servers and their agents from each earlier release to the current one. No step may disturb a machine. A
// workflow run must survive each step, and a change must roll out after each.
func TestUpgrade(t *testing.T) {
	for _, r := range version.Earlier[1:] { // The first release has neither coordinated restarts nor workflows.
		t.Run(r.Version, func(t *testing.T) { upgradeFrom(t, r) })
	}
}

func upgradeFrom(t *testing.T, r version.Release) {
	u := startPrevious(t, r)
	u.install(harness.Binary(""))
	for _, step := range []struct {
		name string
		do   func()
	}{
		{"a new server leads old ones", func() { u.upgradeServer(2); u.makeLeader(2) }},
		{"an old server leads new ones", func() { u.upgradeServer(1); u.makeLeader(3) }},
		{"the feature level rises", func() { u.upgradeServer(3); u.awaitNewLevel() }},
	} {
		t.Log(step.name)
		u.expectAgentsFrom(u.previousDir)
		u.duringWorkflowRun(func() { u.expectUndisturbed(step.do) })
		u.rollOut(step.name)
	}
	u.expectAgentsFrom(u.previousDir)
	u.holdWithOldAgent()
	u.duringWorkflowRun(func() { u.expectUndisturbed(u.upgradeAgents) })
	u.rollOut("agents are upgraded")
}

// upgrade is a cluster that is being upgraded from an earlier release to the current one.
type upgrade struct {
	harness.Servers
	// previousDir is the folder with the programs of the previous release.
	previousDir string
	// programsDir is the folder from which servers start and offer agents.
	programsDir string
	manifest    string
	// wantFootprint is the expected result of [upgrade.observe].
	wantFootprint map[string]string
}

// startPrevious starts a cluster of an earlier release, with a ready pool.
func startPrevious(t *testing.T, r version.Release) *upgrade {
	previous := releasetest.Dir(t, harness.Binary(""), r)
	d := harness.NewCluster(t)
	u := &upgrade{Servers: harness.Servers{Cluster: d}, previousDir: previous, programsDir: t.TempDir()}
	u.install(previous)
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
	u.manifest = fmt.Sprintf(previousPool, u.Subnet.Gateway(), sums["archive.gpg"], sums["hello"], sums["app.tar.gz"], upgradeSize,
		harness.DebianMirror(t))
	if r.Level >= 6 {
		u.manifest = withLevel6.Replace(u.manifest)
	}
	d.SetSecret("token", harness.SecretValue)
	d.CLI("apply", "--yes", "--timeout", "10m", "-f", d.WriteManifest(u.manifest))
	d.WaitProven("full")
	u.wantFootprint = u.observe()
	return u
}

// install replaces the programs as a package manager would: processes that run keep their old file.
func (u *upgrade) install(from string) {
	for _, name := range []string{"provisionr", "provisionr-agent-" + runtime.GOARCH, "provisionr-wireguard-" + runtime.GOARCH} {
		harness.RunOnHost(u.T, "install", filepath.Join(from, name), u.programsDir)
	}
}

func (u *upgrade) upgradeServer(n int) {
	u.KillServer(n)
	u.Eventually(fmt.Sprintf("server %d runs this release", n), time.Minute, func() error {
		list, err := provisionrv1.NewClusterServiceClient(u.Conns[n-1]).ListMembers(u.T.Context(), &provisionrv1.ListMembersRequest{})
		for _, m := range list.GetMembers() {
			if m.GetMember().GetMetadata().GetName() == fmt.Sprint("s", n) && m.GetMember().GetFeatureLevel() == version.Current.Level {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("the servers are %v", list))
	})
	u.WaitForVoters()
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

func (u *upgrade) awaitNewLevel() {
	u.Eventually("the feature level rises", time.Minute, func() error {
		info, err := u.ClusterInfo(1, leaderRead)
		if level := info.GetCluster().GetFeatureLevel(); err == nil && level < version.Current.Level {
			return fmt.Errorf("it is %d", level)
		}
		return err
	})
}

func (u *upgrade) upgradeAgents() {
	u.CLI("agents", "upgrade", "all")
	u.expectAgentsFrom(harness.Binary(""))
}

// expectAgentsFrom checks that all machines run the agent binary that is in folder.
func (u *upgrade) expectAgentsFrom(folder string) {
	want, _, _ := strings.Cut(harness.RunOnHost(u.T, "sha256sum", filepath.Join(folder, "provisionr-agent-"+runtime.GOARCH)), " ")
	for slot := range u.MachinesBySlot("full") {
		if got := u.AgentChecksum(slot); got != want {
			u.T.Fatalf("the agent of %s is %s, want %s", slot, got, want)
		}
	}
}

// footprint prints a line for each thing that a restart, a reload, a reboot or a repeated step would change: a name and its value.
// It leaves out user-space WireGuard, which agents of 0.2.0 restart whenever their server offers another build.
const footprint = `
for unit in $(systemctl list-units --plain --no-legend --state=running '*.service' | cut -d' ' -f1); do
	case $unit in provisionr-agent.service|provisionr-names.service|provisionr-wireguard@*|systemd-*|apt-*|user@*) continue;; esac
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
func (u *upgrade) expectUndisturbed(step func()) {
	before, err := u.ClusterInfo(1, leaderRead)
	if err != nil {
		u.T.Fatal(err)
	}
	ctx, stop := context.WithCancel(u.T.Context())
	defer stop()
	watched := make(chan error, 1)
	go func() { watched <- u.watchPoolDNS(ctx) }()

	step()
	u.Eventually("all agents are connected", 2*time.Minute, func() error {
		_, err := u.TryCLI("exec", "pool/full", "--", "true")
		return err
	})
	u.WaitProven("full")
	if diff := cmp.Diff(u.wantFootprint, u.observe()); diff != "" {
		u.T.Fatalf("the machines have changed (-want +got):\n%s", diff)
	}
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
	u.CLI("apply", "--yes", "--timeout", "5m", "-f", u.WriteManifest(strings.Replace(u.manifest, "as desired", content, 1)))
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
