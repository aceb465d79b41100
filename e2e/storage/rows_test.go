//go:build machine

package storage

import (
	"fmt"
	"maps"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/labtest"
)

// ledgerManifest is a pool whose service acknowledges a row once it is on the disk, and answers the word "all" with every row.
const ledgerManifest = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: ledger}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  files:
    - {path: /srv/ledger, directory: true}
    - path: /etc/ledger
      content: |
        while read -r row; do
          [ "$row" != all ] || exec cat /srv/ledger/rows
          echo "$row" >>/srv/ledger/rows
          sync /srv/ledger/rows
          echo "$row"
        done
  services:
    - name: ledger
      content: |
        [Service]
        Environment=SYSTEMD_LOG_LEVEL=warning
        ExecStart=systemd-socket-activate --accept --inetd --listen 5000 sh -e /etc/ledger
        [Install]
        WantedBy=multi-user.target
  firewall: {rules: [{name: clients, ports: ["5000"], from: [network]}, {name: test, ports: ["5001"], from: [network]}]}
  checks: [{name: listens, tcp: 5000}]
`

// The two kinds of backups. If /run/stall exists, the next load stops for good after its first row.
const (
	backupsOfPaths = "{paths: [/srv/ledger]}"
	backupsByDump  = `
    dump: cat /srv/ledger/rows
    load: |
      read -r first; echo "$first" >/srv/ledger/rows
      if rm /run/stall; then sleep infinity; fi
      cat >>/srv/ledger/rows`
)

// ledger is a cluster with the pool of ledgerManifest, to which a client writes all the time.
type ledger struct {
	*harness.Cluster
	client *rowsClient
	// fields has the further fields of the pool's spec, in YAML. otherProvider is where the pool can move to.
	fields        map[string]string
	otherProvider string
}

// startLedger gives a cluster a default repository, applies the pool and starts the client.
func startLedger(d *harness.Cluster, otherProvider string, fields map[string]string) *ledger {
	listener, err := net.Listen("tcp", d.Subnet.Gateway()+":9000")
	if err != nil {
		d.T.Fatal(err)
	}
	repository := &http.Server{Handler: labtest.Restic()}
	go repository.Serve(listener)
	d.T.Cleanup(func() { repository.Close() })
	d.SetSecret("backup-key", "0123456789abcdef0123456789abcdef")
	d.CLI("backup", "default", "rest:http://"+listener.Addr().String())

	l := &ledger{Cluster: d, fields: fields, otherProvider: otherProvider}
	l.apply()
	l.client = startRowsClient(d)
	l.client.expectAllRows(d)
	return l
}

func startLedgerInContainer(t *testing.T, backups string) *ledger {
	d := harness.StartCluster(t)
	d.AddFarProvider()
	return startLedger(d, "far", map[string]string{"provider": "local", "hardware": "{memoryMib: 512}", "backups": backups})
}

func (l *ledger) apply() {
	l.T.Helper()
	manifest := ledgerManifest
	for _, name := range slices.Sorted(maps.Keys(l.fields)) {
		manifest += fmt.Sprintf("  %s: %s\n", name, l.fields[name])
	}
	l.ApplyAndWait(manifest)
}

func (l *ledger) set(field, value string) {
	l.T.Helper()
	l.fields[field] = value
	l.apply()
}

func (l *ledger) machine() harness.Machine { return l.MachinesBySlot("ledger")["ledger-1"] }

// expectNewMachine calls cause, and waits until the pool's only machine is another one.
func (l *ledger) expectNewMachine(cause func()) {
	l.T.Helper()
	old := l.machine().Metadata.Name
	cause()
	l.Eventually("another machine is ready", 15*time.Minute, func() error {
		if all := l.Machines("ledger"); len(all) != 1 || all[0].Metadata.Name == old || !harness.AllReady(all) {
			return fmt.Errorf("the machines are %+v\n%s", all, l.CLI("events"))
		}
		return nil
	})
}

func (l *ledger) replace() {
	l.expectNewMachine(func() { l.CLI("machine", "replace", "ledger-1", "--yes") })
}

func (l *ledger) replaceWithoutSurge() {
	l.set("safety", "{maxSurge: 0}")
	l.replace()
	l.set("safety", "{}")
}

// surge has a rollout replace the machine, with room for an extra one.
func (l *ledger) surge() {
	l.fields["safety"] = "{maxSurge: 1}"
	l.fields["hardware"] = strings.Replace(l.fields["hardware"], "memoryMib: 512", "memoryMib: 640", 1)
	l.expectNewMachine(l.apply)
	l.set("safety", "{}")
}

func (l *ledger) move() {
	l.expectNewMachine(func() { l.set("provider", l.otherProvider) })
}

// cutOffAgent blocks only the agent's connections, for longer than a repair takes to restart and then replace a silent machine.
func (l *ledger) cutOffAgent() {
	// The restart is due after ten times silentAfter, and the replacement bootDeadline later. With the defaults, that takes half an hour.
	const replacedAfter = 90 * time.Second
	l.set("safety", "{silentAfter: 6s, bootDeadline: 30s}")
	bootID := harness.ShellArgs("ledger-1", "cat /proc/sys/kernel/random/boot_id; systemctl show -P InvocationID ledger")
	m, booted := l.machine(), l.CLI(bootID...)

	// The first connection to port 5001 ends the block.
	rule := fmt.Sprintf("ipproto tcp dport %d prohibit", l.Port+1)
	block := fmt.Sprintf("ip rule add %[1]s; systemctl restart provisionr-agent; exec systemd-socket-activate --listen 5001 ip rule del %[1]s", rule)
	l.CLI("exec", "ledger-1", "--", "systemd-run", "--on-active=2", "--timer-property=AccuracySec=1", "sh", "-ec", block)
	l.WaitForOutput("unreachable", "get", "machines")
	for began := time.Now(); time.Since(began) < replacedAfter+30*time.Second; {
		l.client.awaitAttempts(l.Cluster)
	}
	l.client.expectAllRows(l.Cluster)
	if now := l.machine(); now.Metadata != m.Metadata || harness.PhaseOf(now) != "unreachable" || !harness.AcceptsTCP(m, "5001") {
		l.T.Fatalf("the machine has not stayed as it was: it is %+v\n%s", now, l.CLI("events"))
	}
	l.WaitReady("ledger", 1)
	l.ExpectOutput(booted, bootID...)
	l.set("safety", "{}")
}

// cancelRestore cancels a restore when its load has replaced all rows with the first one.
func (l *ledger) cancelRestore() {
	const run = "backups-ledger-restore-1"
	l.set("backups", backupsByDump)
	l.CLI("backup", "run", "ledger")
	l.client.expectAllRows(l.Cluster) // The snapshot lacks the rows that this waits for.
	l.CLI(harness.ShellArgs("ledger-1", "touch /run/stall")...)
	l.CLI("workflow", "run", "backups-ledger-restore", "-p", "machine=ledger-1", "-p", "snapshot=latest", "--detach")
	l.CLI(harness.ShellArgs("ledger-1", "while [ -e /run/stall ]; do sleep 1; done")...)
	l.client.awaitAttempts(l.Cluster)
	l.CLI("workflow", "cancel", run)
	l.CLI("wait", "run/"+run, "--for", "state in (cancelled)", "--timeout", "5m")
	l.WaitReady("ledger", 1)
}

// restoreCluster returns the cluster to a state in which the slot has a machine that has since been replaced.
func (l *ledger) restoreCluster() {
	snapshot := filepath.Join(l.Dir, "state.snapshot")
	l.CLI("cluster", "snapshot", "save", snapshot)
	l.replace()
	newer := l.machine()
	l.CLI("cluster", "snapshot", "restore", snapshot, "--yes")
	l.WaitForOutput(newer.Metadata.Name, "get", "machines", "-o", "json")
	l.Eventually("the cluster has compared the snapshot with its machines", 5*time.Minute, func() error {
		_, err := l.TryCLI("cluster", "resume", "--yes")
		return err
	})
	l.CLI("wait", "pool/ledger", "--timeout", "5m")
	l.WaitReady("ledger", 1)
	if now := l.machine(); now.Metadata != newer.Metadata {
		l.T.Fatalf("the slot has machine %s, want %s", now.Metadata.Name, newer.Metadata.Name)
	}
}

// runStages takes the pool through every stage, and looks for the rows after each. Any of the subtests can also run alone.
func (l *ledger) runStages(t *testing.T) {
	for _, stage := range []struct {
		name string
		run  func(*ledger)
	}{
		{"replacement", (*ledger).replace},
		{"restored cluster", (*ledger).restoreCluster},
		{"no surge", (*ledger).replaceWithoutSurge},
		{"surge", (*ledger).surge},
		{"move", (*ledger).move},
		{"cut-off agent", (*ledger).cutOffAgent},
		{"cancelled restore", (*ledger).cancelRestore},
	} {
		passed := t.Run(stage.name, func(t *testing.T) {
			sub := *l
			sub.Cluster = l.ForTest(t)
			stage.run(&sub)
			l.client.expectAllRows(sub.Cluster)
		})
		if !passed {
			return
		}
	}
}

// Safeguard: With default settings, a machine's replacement has every row that the machine acknowledged in a backed-up path.
func TestRowsSurviveAReplacement(t *testing.T) {
	t.Parallel()
	l := startLedgerInContainer(t, backupsOfPaths)
	l.replace()
	l.client.expectAllRows(l.Cluster)
}

// Safeguard: No planned change, cut-off agent, cancelled restore or restored cluster loses an acknowledged row in a backed-up path.
//
//test:run release
func TestRowsInBackedUpPaths(t *testing.T) {
	t.Parallel()
	startLedgerInContainer(t, backupsOfPaths).runStages(t)
}

// Safeguard: No planned change, cut-off agent, cancelled restore or restored cluster loses an acknowledged row that a dump would save.
//
//test:run release
func TestRowsInADump(t *testing.T) {
	t.Parallel()
	startLedgerInContainer(t, backupsByDump).runStages(t)
}

// TestRowsOnAKeptDisk boots six virtual machines, at most two at a time. The pool has no backups until its last stage.
//
// Safeguard: No planned change, cut-off agent, cancelled restore or restored cluster loses an acknowledged row on a kept disk.
//
//test:run release
func TestRowsOnAKeptDisk(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	providers := fmt.Sprintf(harness.QemuProviderManifest, "east", 0) + "---" + fmt.Sprintf(harness.QemuProviderManifest, "west", 128)
	d.CLI("apply", "--yes", "-f", d.WriteManifest(d.SecondSubnet.Fill(providers)))
	startLedger(d, "west", map[string]string{
		"provider":    "east",
		"hardware":    "{cpus: 1, memoryMib: 512, diskGib: 8, disks: [{sizeGib: 1, keep: true}]}",
		"filesystems": "[{path: /srv/ledger, disk: 1}]",
	}).runStages(t)
}
