//go:build machine && long

package e2e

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

	"github.com/provisionr/provisionr/e2e/support/doctest"
	"github.com/provisionr/provisionr/e2e/support/seaweedtest"
)

// rotting flips a bit in each part of a body.
type rotting struct{ http.ResponseWriter }

func (w rotting) Write(p []byte) (int, error) {
	return w.ResponseWriter.Write(append([]byte{p[0] ^ 1}, p[1:]...))
}

// s3On puts an S3 server on a cluster's gateway. While rotten is set, the data of snapshots is damaged.
func s3On(d *dev, server string, rotten *atomic.Bool) *http.Server {
	l, err := net.Listen("tcp", d.subnet.Gateway()+":9000")
	if err != nil {
		d.t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: server})
	front := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if rotten.Load() && strings.Contains(r.URL.Path, "/data/") {
			w = rotting{w}
		}
		proxy.ServeHTTP(w, r)
	})}
	go front.Serve(l)
	d.t.Cleanup(func() { front.Close() })
	return front
}

func TestBackupsOfPostgreSQL(t *testing.T) {
	var rotten atomic.Bool
	s3 := seaweedtest.Start(t, "AWS_ACCESS_KEY_ID=db", "AWS_SECRET_ACCESS_KEY=key-of-the-bucket")
	primary, _, _ := strings.Cut(recipe(t, "postgresql"), "---\n")
	cluster := func(more string) (*dev, *http.Server) {
		d := startDev(t)
		front := s3On(d, s3, &rotten)
		d.setSecret("postgres-replication", "0123456789abcdef")
		d.setSecret("repository", "password-of-the-repository")
		d.setSecret("s3", "key-of-the-bucket")
		d.applyRecipe(strings.Replace(primary, "  backups:\n", d.subnet.Fill(`  backups:
    repository: s3:http://SUBNET.1:9000/backups/{{ .Pool.Name }}
    secret: repository
    environment: {AWS_ACCESS_KEY_ID: db, AWS_SECRET_ACCESS_KEY: '{{ secret "s3" }}'}
`)+more, 1))
		return d, front
	}
	d, front := cluster("")
	d.pv(psql("postgres-1", "CREATE TABLE t (n serial PRIMARY KEY)")...)
	d.pv(inShell("postgres-1", `systemd-run --uid=postgres sh -c 'echo "INSERT INTO t DEFAULT VALUES" | pgbench -n -R 200 -T 3600 -f -'`)...)
	d.awaitOutput("t", psql("postgres-1", "SELECT count(*) > 500 FROM t")...)
	before := strings.TrimSpace(d.pv(psql("postgres-1", "SELECT max(n) FROM t")...))
	d.pv("backup", "run", "postgres")
	whole := psql("postgres-1", "SELECT 'rows: ' || count(*) FROM t HAVING count(*) = max(n) AND max(n) > "+before)

	d.pv("unprotect", "postgres", "--yes")
	d.pv("delete", "machine", "postgres-1", "--yes")
	d.eventually("the next machine asks for its data", 10*time.Minute, func() error {
		if out := d.pv("status", "--full"); !strings.Contains(out, "provisionr backup restore postgres-1") {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	d.pv("backup", "restore", "postgres-1", "--yes")
	rows := d.awaitOutput("rows: ", whole...)
	t.Logf("%s rows before the backup; %s", before, rows)

	other, _ := cluster("    startFrom: self\n")
	other.says(rows, whole...)
	other.pv("backup", "run", "postgres")
	other.pv("unprotect", "postgres", "--yes")
	other.pv("delete", "pool", "postgres", "--yes", "--wait")
	d.says("inherited", "backup", "list", "postgres")

	d.pv("backup", "drill", "postgres")
	rotten.Store(true)
	d.refuses("cannot fetch snapshot", "backup", "drill", "postgres")
	d.says("a drill has failed", "status")
	d.waitReady("postgres-drill", 0)
	rotten.Store(false)

	d.setSecret("repository", "another-password")
	d.awaitOutput("the password is wrong", "status")
	d.pv("wait", "postgres")
	d.setSecret("repository", "password-of-the-repository")
	d.pv("wait", "postgres")
	d.says("no errors were found", "backup", "restic", "postgres-1", "--", "check", "--read-data")
	front.Close()
	d.refuses("connection refused", "backup", "run", "postgres")
	if all := d.pv("events", "--limit", "1000"); strings.Contains(all, "-of-the-") || strings.Contains(all, "RolloutHalted: generation 2") {
		t.Error(all)
	}
}

func TestBackupFaults(t *testing.T) {
	t.Parallel()
	d := startDev(t)
	// Each script waits while a file of its name exists.
	manifest := fmt.Sprintf(notes, "notes", `
    schedule: "* * * * *"
    maxAge: 90s
    before: touch /frozen
    after: rm -f /frozen
    dump: cat /var/lib/notes/f; while [ -e /run/dump ]; do echo $PPID >/run/job; sleep 1; done; [ ! -e /run/fail ]
    load: cat >>/var/lib/notes/f; while [ -e /run/load ]; do touch /run/loading; sleep 1; done`)
	d.applyRecipe(manifest)
	on := func(script string) []string { return inShell("notes-1", script) }
	d.pv(on("echo saved >/var/lib/notes/f")...)
	d.awaitOutput("last backed up", "status")

	d.pv(on("touch /run/dump; until [ -s /run/job ]; do sleep 1; done; touch /run/fail")...)
	count := on("ls /var/backups/provisionr/snapshots")
	snapshots := d.pv(count...)
	d.pv(on("kill -9 $(cat /run/job); rm /run/dump")...)
	d.awaitOutput("it was killed", "status")
	d.pv(on("[ ! -e /frozen ]")...)
	d.awaitOutput("none is younger than 1m30s", "status")
	d.refuses("1 failed", "verify", "notes")
	if now := d.pv(count...); now != snapshots {
		t.Errorf("the snapshots were %s, and are %s", snapshots, now)
	}
	d.applyRecipe(strings.Replace(manifest, "[Service]", "[Service]\n        Nice=1", 1))
	d.pv(on("getent hosts notes.provisionr.internal; rm /run/fail")...)
	d.applyRecipe(strings.NewReplacer("* * * * *", "@yearly", "90s", "9000h").Replace(manifest))
	d.pv("backup", "run", "notes")
	d.awaitOutput("Nothing needs a person", "status")

	for i, accident := range []string{"systemctl kill -s KILL provisionr-agent; sleep 10; rm /run/load", "systemctl reboot -ff"} {
		run := fmt.Sprint("backups-notes-restore-", i+1)
		d.pv(on("echo later >/var/lib/notes/f; touch /run/load; rm -f /run/loading")...)
		d.pv("workflow", "run", "backups-notes-restore", "-p", "machine=notes-1", "-p", "snapshot=latest", "--detach")
		d.pv(on("until [ -e /run/loading ]; do sleep 1; done; systemd-run sh -c 'sleep 1; " + accident + "'")...)
		d.pv("wait", "run/"+run, "--for", "state in ("+[]string{"succeeded", "paused"}[i]+")", "--timeout", "5m")
		d.awaitOutput("active\nsaved\n"+strings.Repeat("later\n", i+1), on("systemctl is-active notes; cd /var/lib; cat notes/f .provisionr-*/replaced/f")...)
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
	d, key := startDev(t), filepath.Join(t.TempDir(), "key")
	output(t, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
	d.pv("secret", "set", "key", "--from-file", key)
	d.setSecret("password", "password-of-all")
	d.applyRecipe(fmt.Sprintf(store, strings.TrimSpace(string(read(t, key+".pub")))))
	d.applyRecipe(fmt.Sprintf(strings.Replace(notes, "size: 1", "size: 2", 1)+"---\n"+notes, "rest", `
    repository: 'rest:http://db:{{ secret "password" }}@store.{{ .Pool.Domain }}:8000/notes'
    secret: password
    appendOnly: true`, "sftp", `
    repository: sftp:restic@store.{{ .Pool.Domain }}:notes
    secret: password
  files:
    - {path: /root/.ssh/id_ed25519, secret: key}
    - {path: /root/.ssh/config, content: "StrictHostKeyChecking accept-new\n"}`))
	d.pv(inShell("rest,sftp", "hostname -s >/var/lib/notes/f")...)
	d.pv("backup", "run", "rest", "sftp")
	d.pv(inShell("rest,sftp", ": >/var/lib/notes/f")...)
	for _, slot := range []string{"rest-1", "sftp-1"} {
		d.pv("backup", "restore", slot, "--yes")
		d.says(slot, inShell(slot, "cat /var/lib/notes/f")...)
	}
	d.refuses("sftp-1 is not in pool rest", "workflow", "run", "backups-rest-restore", "-p", "machine=sftp-1", "-p", "snapshot=latest")
}

func TestBackupsFollowAMove(t *testing.T) {
	t.Parallel()
	d := startDev(t)
	d.drainQuickly()
	manifest := fmt.Sprintf(notes, "notes", "    startFrom: self")
	d.applyRecipe(manifest)
	d.pv(inShell("notes-1", "echo saved >/var/lib/notes/f")...)
	d.secondPlace()
	moved := at("far", manifest)
	d.applyRecipe(moved)
	d.waitReady("notes", 1)
	d.says("saved", inShell("notes-1", "cat /var/lib/notes/f")...)
	d.awaitOutput("0 failed, 0 not provable", "verify", "notes")

	d.setSecret("password", "of-another-repository")
	d.applyRecipe(moved + "    secret: password\n    repository: sftp:localhost:none\n")
	d.awaitOutput("no backup yet", "status")
}

func TestBackupsOfZooKeeper(t *testing.T) {
	d := startDev(t)
	d.applyRecipe(zookeeper(t))
	const cli = "/usr/share/zookeeper/bin/zkCli.sh "
	d.pv(inShell("zk-1", cli+"create /word saved")...)
	d.pv("backup", "run", "zk")
	d.pv(inShell("zk-1", cli+"delete /word")...)
	d.says("Node count: 6", "backup", "drill", "zk")
	d.pv(doctest.Args(t, "how-to/pools/back-up.md: machine hold")...)
	d.pv(doctest.Args(t, "how-to/pools/back-up.md: exec", "SNAPSHOT", "latest")...)
	d.pv(doctest.Args(t, "how-to/pools/back-up.md: machine release")...)
	d.awaitOutput("saved", inShell("zk-3", cli+"get /word")...)
	d.waitReady("zk", 3)
}

func TestBackupsOfNameNode(t *testing.T) {
	h := startHadoop(t)
	h.oneWorker()
	h.applyRecipe(h.text)
	h.prints(hadoopMaster, "echo saved | "+hdfs+"-put - /word", "")
	h.pv("backup", "run", "hadoop-master")
	h.says(`"FilesTotal" : 2`, "backup", "drill", "hadoop-master")
	h.prints(hadoopMaster, hdfs+"-mv /word /lost", "")
	h.pv("backup", "restore", hadoopMaster, "--yes")
	h.prints(hadoopMaster, hdfs+"-cat /word", "saved")
}

// BenchmarkBackup saves 2 GB into an empty repository, by turns with `backup run` and with restic alone. Neither side prunes.
func BenchmarkBackup(b *testing.B) {
	d := startDev(b)
	d.applyRecipe(fmt.Sprintf(notes, "notes", "    appendOnly: true"))
	const repository = "export RESTIC_REPOSITORY=/var/backups/provisionr RESTIC_PASSWORD=provisionr RESTIC_CACHE_DIR=/var/cache/restic; "
	d.pv(inShell("notes-1", repository+"restic init; cd /var/lib/notes; base64 /dev/urandom | head -c 2000000000 | split -b 20M")...)
	measure := func(command ...string) float64 {
		d.pv(inShell("notes-1", "rm -rf /var/cache/restic; find /var/backups/provisionr/{data,index,snapshots} -type f -delete; sync")...)
		began := time.Now()
		d.pv(command...)
		return time.Since(began).Seconds()
	}
	var ratios []float64
	for range 5 {
		ours, theirs := measure("backup", "run", "notes"), measure(inShell("notes-1", repository+"restic backup /var/lib/notes")...)
		b.Logf("%.1f s, by hand %.1f s", ours, theirs)
		ratios = append(ratios, ours/theirs)
	}
	result("backup_2gb_ratio", median(ratios), "x", 1.1)
}
