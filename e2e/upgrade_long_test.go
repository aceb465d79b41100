//go:build machine && long

package e2e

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

	"github.com/provisionr/provisionr/e2e/support/doctest"
	"github.com/provisionr/provisionr/e2e/support/releasetest"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const upgradeSize = 3

// TestUpgrade takes three servers and their machines from earlier releases to this one. No step may disturb a machine,
// a run must outlast each, and changes must roll out after each.
func TestUpgrade(t *testing.T) {
	for _, r := range version.Earlier[1:] { // The first release has neither turns nor workflows.
		t.Run(r.Version, func(t *testing.T) { upgradeFrom(t, r) })
	}
}

func upgradeFrom(t *testing.T, r version.Release) {
	u := startPrevious(t, r)
	u.install(binary(""))
	for _, step := range []struct {
		name string
		do   func()
	}{
		{"a new server leads old ones", func() { u.upgradeServer(2); u.lead(2) }},
		{"an old server leads new ones", func() { u.upgradeServer(1); u.lead(3) }},
		{"the feature level rises", func() { u.upgradeServer(3); u.awaitNewLevel() }},
	} {
		t.Log(step.name)
		u.agentsAre(u.previous)
		u.aroundRun(func() { u.undisturbed(step.do) })
		u.rollOut(step.name)
	}
	u.agentsAre(u.previous)
	u.holdWithOldAgent()
	u.aroundRun(func() { u.undisturbed(u.upgradeAgents) })
	u.rollOut("agents are upgraded")
}

// upgrade is a cluster on its way from the previous release to this one.
type upgrade struct {
	servers
	// previous is the folder with the programs of the previous release.
	previous string
	// programs is the folder from which servers start and offer agents.
	programs string
	pool     string
	// running is what [upgrade.observe] must return.
	running map[string]string
}

// startPrevious starts a cluster of an earlier release, with a ready pool.
func startPrevious(t *testing.T, r version.Release) *upgrade {
	previous := releasetest.Dir(t, binary(""), r)
	d := newDev(t)
	u := &upgrade{servers: servers{dev: d}, previous: previous, programs: t.TempDir()}
	u.install(previous)
	d.server = filepath.Join(u.programs, "provisionr")
	d.args = slices.Concat(doctest.Args(t, "how-to/servers/members.md: dev --servers"), d.own(),
		[]string{"--dns-port", strconv.Itoa(d.dnsPort(1)), "--agent-dir", u.programs})
	t.Cleanup(d.down)
	d.start()
	for n := 1; n <= 3; n++ {
		u.conns = append(u.conns, d.dial(d.api(n), d.admin()))
	}
	u.allVote()
	sums := serveDownloads(t, u.subnet.Gateway())
	u.pool = fmt.Sprintf(previousPool, u.subnet.Gateway(), sums["archive.gpg"], sums["hello"], sums["app.tar.gz"], upgradeSize)
	if r.Level >= 6 {
		u.pool = withLevel6.Replace(u.pool)
	}
	d.setSecret("token", secretValue)
	d.pv("apply", "--yes", "--timeout", "10m", "-f", d.manifest(u.pool))
	d.proven("full")
	u.running = u.observe()
	return u
}

// install replaces the programs as a package manager would: processes that run keep their old file.
func (u *upgrade) install(from string) {
	for _, name := range []string{"provisionr", "provisionr-agent-" + runtime.GOARCH, "provisionr-wireguard-" + runtime.GOARCH} {
		output(u.t, "install", filepath.Join(from, name), u.programs)
	}
}

func (u *upgrade) upgradeServer(n int) {
	u.killServer(n)
	u.eventually(fmt.Sprintf("server %d runs this release", n), time.Minute, func() error {
		list, err := provisionrv1.NewClusterServiceClient(u.conns[n-1]).ListMembers(u.t.Context(), &provisionrv1.ListMembersRequest{})
		for _, m := range list.GetMembers() {
			if m.GetMember().GetMetadata().GetName() == fmt.Sprint("s", n) && m.GetMember().GetFeatureLevel() == version.Current.Level {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("the servers are %v", list))
	})
	u.allVote()
}

// lead makes the nth server the leader.
func (u *upgrade) lead(n int) {
	if u.leader() != n {
		u.pv("cluster", "transfer", fmt.Sprint("s", n))
	}
	if got := u.leader(); got != n {
		u.t.Fatalf("server %d leads, want %d", got, n)
	}
}

func (u *upgrade) awaitNewLevel() {
	u.eventually("the feature level rises", time.Minute, func() error {
		info, err := u.info(1, leader)
		if level := info.GetCluster().GetFeatureLevel(); err == nil && level < version.Current.Level {
			return fmt.Errorf("it is %d", level)
		}
		return err
	})
}

func (u *upgrade) upgradeAgents() {
	u.pv("agents", "upgrade", "all")
	u.agentsAre(binary(""))
}

// agentsAre checks that all machines run the agent in a folder.
func (u *upgrade) agentsAre(folder string) {
	want, _, _ := strings.Cut(output(u.t, "sha256sum", filepath.Join(folder, "provisionr-agent-"+runtime.GOARCH)), " ")
	for slot := range u.bySlot("full") {
		if got := u.agentOf(slot); got != want {
			u.t.Fatalf("the agent of %s is %s, want %s", slot, got, want)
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
	for _, m := range u.machines("full") {
		seen[m.Metadata.Name] = m.Spec.Slot + " " + m.Status.Phase
		for line := range strings.Lines(u.pv("exec", m.Spec.Slot, "--", "sh", "-ec", footprint)) {
			name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
			seen[m.Spec.Slot+" "+name] = value
		}
	}
	return seen
}

// disturbances are the events of a machine that leaves the phase ready, of a new one, and of work that was not due.
var disturbances = []string{
	"MachineCreated", "MachineConverging", "MachineDegraded", "MachineUnreachable", "MachineDraining", "MachineFailed",
	"MachineQuarantined", "MachineReady", "TurnBegun", "DriftRepaired",
}

// undisturbed runs a step, and fails if a machine is replaced, leaves the phase ready or its pool's name, or restarts a service.
func (u *upgrade) undisturbed(step func()) {
	before, err := u.info(1, leader)
	if err != nil {
		u.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(u.t.Context())
	defer stop()
	watched := make(chan error, 1)
	go func() { watched <- u.watchName(ctx) }()

	step()
	u.eventually("all agents are connected", 2*time.Minute, func() error {
		_, err := u.try("exec", "pool/full", "--", "true")
		return err
	})
	u.proven("full")
	if diff := cmp.Diff(u.running, u.observe()); diff != "" {
		u.t.Fatalf("the machines have changed (-want +got):\n%s", diff)
	}
	stop()
	if err := <-watched; err != nil {
		u.t.Error(err)
	}
	since := &provisionrv1.ListEventsRequest{Pool: "full", After: before.GetVersion().GetIndex()}
	list, err := provisionrv1.NewEventServiceClient(u.conns[u.leader()-1]).ListEvents(u.t.Context(), since)
	if err != nil {
		u.t.Fatal(err)
	}
	for _, e := range list.GetEvents() {
		if slices.Contains(disturbances, e.GetReason()) {
			u.t.Errorf("a machine was disturbed: %v", e)
		}
	}
}

// watchName asks every server for the pool's name until ctx ends. It fails if an answer lacks a machine, or if no server answers.
func (u *upgrade) watchName(ctx context.Context) error {
	query := new(dns.Msg).SetQuestion("full.provisionr.internal.", dns.TypeA)
	for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
		answered := false
		for n := 1; n <= 3; n++ {
			reply, err := dns.Exchange(query, net.JoinHostPort(u.subnet.Gateway(), strconv.Itoa(u.dnsPort(n))))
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
	u.pv("apply", "--yes", "--timeout", "5m", "-f", u.manifest(strings.Replace(u.pool, "as desired", content, 1)))
	got, want := u.observe(), maps.Clone(u.running)
	for slot := range u.bySlot("full") {
		service := slot + " full.service"
		if got[service] == want[service] || got[service] == "" {
			u.t.Errorf("%s has not restarted: it is %q", service, got[service])
		}
		want[service] = got[service]
	}
	if diff := cmp.Diff(want, got); diff != "" {
		u.t.Fatalf("the rollout has changed more than its service (-want +got):\n%s", diff)
	}
	u.running = got
}
