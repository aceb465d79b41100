//go:build machine && long

package storage

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/seaweedtest"
)

// rotting flips a bit in each part of a body.
type rotting struct{ http.ResponseWriter }

func (w rotting) Write(p []byte) (int, error) {
	return w.ResponseWriter.Write(append([]byte{p[0] ^ 1}, p[1:]...))
}

// s3On puts an S3 server on a cluster's gateway. While rotten is set, the data of snapshots is damaged.
func s3On(d *harness.Cluster, server string, rotten *atomic.Bool) *http.Server {
	l, err := net.Listen("tcp", d.Subnet.Gateway()+":9000")
	if err != nil {
		d.T.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: server})
	front := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if rotten.Load() && strings.Contains(r.URL.Path, "/data/") {
			w = rotting{w}
		}
		proxy.ServeHTTP(w, r)
	})}
	go front.Serve(l)
	d.T.Cleanup(func() { front.Close() })
	return front
}

func TestBackupsOfPostgreSQL(t *testing.T) {
	var rotten atomic.Bool
	s3 := seaweedtest.Start(t, "AWS_ACCESS_KEY_ID=db", "AWS_SECRET_ACCESS_KEY=key-of-the-bucket")
	primary, _, _ := strings.Cut(harness.ExampleManifest(t, "postgresql"), "---\n")
	cluster := func(more string) (*harness.Cluster, *http.Server) {
		d := harness.StartCluster(t)
		front := s3On(d, s3, &rotten)
		d.SetSecret("postgres-replication", "0123456789abcdef")
		d.SetSecret("repository", "password-of-the-repository")
		d.SetSecret("s3", "key-of-the-bucket")
		d.ApplyAndWait(strings.Replace(primary, "  backups:\n", d.Subnet.Fill(`  backups:
    repository: s3:http://SUBNET.1:9000/backups/{{ .Pool.Name }}
    secret: repository
    environment: {AWS_ACCESS_KEY_ID: db, AWS_SECRET_ACCESS_KEY: '{{ secret "s3" }}'}
`)+more, 1))
		return d, front
	}
	d, front := cluster("")
	d.CLI(harness.PsqlArgs("postgres-1", "CREATE TABLE t (n serial PRIMARY KEY)")...)
	d.CLI(harness.ShellArgs("postgres-1", `systemd-run --uid=postgres sh -c 'echo "INSERT INTO t DEFAULT VALUES" | pgbench -n -R 200 -T 3600 -f -'`)...)
	d.WaitForOutput("t", harness.PsqlArgs("postgres-1", "SELECT count(*) > 500 FROM t")...)
	before := strings.TrimSpace(d.CLI(harness.PsqlArgs("postgres-1", "SELECT max(n) FROM t")...))
	d.CLI("backup", "run", "postgres")
	whole := harness.PsqlArgs("postgres-1", "SELECT 'rows: ' || count(*) FROM t HAVING count(*) = max(n) AND max(n) > "+before)

	d.CLI("unprotect", "postgres", "--yes")
	d.CLI("delete", "machine", "postgres-1", "--yes")
	d.Eventually("the next machine asks for its data", 10*time.Minute, func() error {
		if out := d.CLI("status", "--full"); !strings.Contains(out, "provisionr backup restore postgres-1") {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	d.CLI("backup", "restore", "postgres-1", "--yes")
	rows := d.WaitForOutput("rows: ", whole...)
	t.Logf("%s rows before the backup; %s", before, rows)

	other, _ := cluster("    startFrom: self\n")
	other.ExpectOutput(rows, whole...)
	other.CLI("backup", "run", "postgres")
	other.CLI("unprotect", "postgres", "--yes")
	other.CLI("delete", "pool", "postgres", "--yes", "--wait")
	d.ExpectOutput("inherited", "backup", "list", "postgres")

	d.CLI("backup", "drill", "postgres")
	rotten.Store(true)
	d.ExpectFailure("cannot fetch snapshot", "backup", "drill", "postgres")
	d.ExpectOutput("a drill has failed", "status")
	d.WaitReady("postgres-drill", 0)
	rotten.Store(false)

	d.SetSecret("repository", "another-password")
	d.WaitForOutput("the password is wrong", "status")
	d.CLI("wait", "postgres")
	d.SetSecret("repository", "password-of-the-repository")
	d.CLI("wait", "postgres")
	d.ExpectOutput("no errors were found", "backup", "restic", "postgres-1", "--", "check", "--read-data")
	front.Close()
	d.ExpectFailure("connection refused", "backup", "run", "postgres")
	if all := d.CLI("events", "--limit", "1000"); strings.Contains(all, "-of-the-") || strings.Contains(all, "RolloutHalted: generation 2") {
		t.Error(all)
	}
}

func TestBackupFaults(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	// Each script waits while a file of its name exists.
	manifest := fmt.Sprintf(notes, "notes", `
    schedule: "* * * * *"
    maxAge: 90s
    before: touch /frozen
    after: rm -f /frozen
    dump: cat /var/lib/notes/f; while [ -e /run/dump ]; do echo $PPID >/run/job; sleep 1; done; [ ! -e /run/fail ]
    load: cat >>/var/lib/notes/f; while [ -e /run/load ]; do touch /run/loading; sleep 1; done`)
	d.ApplyAndWait(manifest)
	on := func(script string) []string { return harness.ShellArgs("notes-1", script) }
	d.CLI(on("echo saved >/var/lib/notes/f")...)
	d.WaitForOutput("last backed up", "status")

	d.CLI(on("touch /run/dump; until [ -s /run/job ]; do sleep 1; done; touch /run/fail")...)
	count := on("ls /var/backups/provisionr/snapshots")
	snapshots := d.CLI(count...)
	d.CLI(on("kill -9 $(cat /run/job); rm /run/dump")...)
	d.WaitForOutput("it was killed", "status")
	d.CLI(on("[ ! -e /frozen ]")...)
	d.WaitForOutput("none is younger than 1m30s", "status")
	d.ExpectFailure("1 failed", "verify", "notes")
	if now := d.CLI(count...); now != snapshots {
		t.Errorf("the snapshots were %s, and are %s", snapshots, now)
	}
	d.ApplyAndWait(strings.Replace(manifest, "[Service]", "[Service]\n        Nice=1", 1))
	d.CLI(on("getent hosts notes.provisionr.internal; rm /run/fail")...)
	d.ApplyAndWait(strings.NewReplacer("* * * * *", "@yearly", "90s", "9000h").Replace(manifest))
	d.CLI("backup", "run", "notes")
	d.WaitForOutput("Nothing needs a person", "status")

	for i, accident := range []string{"systemctl kill -s KILL provisionr-agent; sleep 10; rm /run/load", "systemctl reboot -ff"} {
		run := fmt.Sprint("backups-notes-restore-", i+1)
		d.CLI(on("echo later >/var/lib/notes/f; touch /run/load; rm -f /run/loading")...)
		d.CLI("workflow", "run", "backups-notes-restore", "-p", "machine=notes-1", "-p", "snapshot=latest", "--detach")
		d.CLI(on("until [ -e /run/loading ]; do sleep 1; done; systemd-run sh -c 'sleep 1; " + accident + "'")...)
		d.CLI("wait", "run/"+run, "--for", "state in ("+[]string{"succeeded", "paused"}[i]+")", "--timeout", "5m")
		d.WaitForOutput("active\nsaved\n"+strings.Repeat("later\n", i+1),
			on("systemctl is-active notes; cd /var/lib; cat notes/f .provisionr-*/replaced/f")...)
	}
}

// store serves repositories by REST, where they can only be appended to, and by SFTP.
const store = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: store}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  packages: [rclone]
  users: [{name: restic, sshKeys: [%q]}]
  firewall: {rules: [{name: rest, ports: ["8000"], from: [network]}]}
  services: [{name: rest, content: "[Service]\nExecStart=rclone serve restic --append-only --addr :8000 --user db --pass password-of-all /srv"}]
`

func TestBackupRepositories(t *testing.T) {
	t.Parallel()
	d, key := harness.StartCluster(t), filepath.Join(t.TempDir(), "key")
	harness.RunOnHost(t, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
	d.CLI("secret", "set", "key", "--from-file", key)
	d.SetSecret("password", "password-of-all")
	d.ApplyAndWait(fmt.Sprintf(store, strings.TrimSpace(string(harness.ReadFile(t, key+".pub")))))
	d.ApplyAndWait(fmt.Sprintf(strings.Replace(notes, "size: 1", "size: 2", 1)+"---\n"+notes, "rest", `
    repository: 'rest:http://db:{{ secret "password" }}@store.{{ .Pool.Domain }}:8000/notes'
    secret: password
    appendOnly: true`, "sftp", `
    repository: sftp:restic@store.{{ .Pool.Domain }}:notes
    secret: password
  files:
    - {path: /root/.ssh/id_ed25519, secret: key}
    - {path: /root/.ssh/config, content: "StrictHostKeyChecking accept-new\n"}`))
	d.CLI(harness.ShellArgs("rest,sftp", "hostname -s >/var/lib/notes/f")...)
	d.CLI("backup", "run", "rest", "sftp")
	d.CLI(harness.ShellArgs("rest,sftp", ": >/var/lib/notes/f")...)
	for _, slot := range []string{"rest-1", "sftp-1"} {
		d.CLI("backup", "restore", slot, "--yes")
		d.ExpectOutput(slot, harness.ShellArgs(slot, "cat /var/lib/notes/f")...)
	}
	d.ExpectFailure("sftp-1 is not in pool rest", "workflow", "run", "backups-rest-restore", "-p", "machine=sftp-1", "-p", "snapshot=latest")
}

func TestBackupsFollowAMove(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.DrainQuickly()
	manifest := fmt.Sprintf(notes, "notes", "    startFrom: self")
	d.ApplyAndWait(manifest)
	d.CLI(harness.ShellArgs("notes-1", "echo saved >/var/lib/notes/f")...)
	d.AddFarProvider()
	moved := harness.WithProvider("far", manifest)
	d.ApplyAndWait(moved)
	d.WaitReady("notes", 1)
	d.ExpectOutput("saved", harness.ShellArgs("notes-1", "cat /var/lib/notes/f")...)
	d.WaitForOutput("0 failed, 0 not provable", "verify", "notes")

	d.SetSecret("password", "of-another-repository")
	d.ApplyAndWait(moved + "    secret: password\n    repository: sftp:localhost:none\n")
	d.WaitForOutput("no backup yet", "status")
}

// BenchmarkBackup saves 2 GB into an empty repository, by turns with `backup run` and with restic alone. Neither side prunes.
func BenchmarkBackup(b *testing.B) {
	d := harness.StartCluster(b)
	d.ApplyAndWait(fmt.Sprintf(notes, "notes", "    appendOnly: true"))
	const repository = "export RESTIC_REPOSITORY=/var/backups/provisionr RESTIC_PASSWORD=provisionr RESTIC_CACHE_DIR=/var/cache/restic; "
	d.CLI(harness.ShellArgs("notes-1", repository+"restic init; cd /var/lib/notes; base64 /dev/urandom | head -c 2000000000 | split -b 20M")...)
	measure := func(command ...string) float64 {
		d.CLI(harness.ShellArgs("notes-1", "rm -rf /var/cache/restic; find /var/backups/provisionr/{data,index,snapshots} -type f -delete; sync")...)
		began := time.Now()
		d.CLI(command...)
		return time.Since(began).Seconds()
	}
	var ratios []float64
	for range 5 {
		ours, theirs := measure("backup", "run", "notes"), measure(harness.ShellArgs("notes-1", repository+"restic backup /var/lib/notes")...)
		b.Logf("%.1f s, by hand %.1f s", ours, theirs)
		ratios = append(ratios, ours/theirs)
	}
	harness.PrintResult("backup_2gb_ratio", harness.Median(ratios), "x", 1.1)
}
