//go:build machine && long

package e2e

import (
	"fmt"
	"strings"
	"testing"
)

const qemuPlace = `
apiVersion: provisionr/v1
kind: Provider
metadata: {name: %[1]s}
# These tests bring images that have their packages already. A bake would emulate one more machine for minutes at each provider.
spec: {qemu: {owner: s1}, bake: false}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: %[1]s}
spec: {provider: %[1]s, cidr: SUBNET.%[2]d/25, managed: true}
`

const movingDatabase = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: db}
spec:
  size: 1
  provider: %s
  image: {url: %q, sha256: %q}
  os: {distribution: debian, release: "12"}
  hardware: {cpus: 1, memoryMib: 768, diskGib: 8, disks: [{sizeGib: 1, keep: true}]}
  filesystems: [{path: /srv/postgres, disk: 1}]
  packages: [postgresql-15]
  users: [{name: owner, system: true}]
  files: [{path: /srv/postgres, directory: true, owner: postgres, group: postgres}]
  services:
    - {name: postgresql, state: stopped, masked: true}
    - name: postgres
      initialize:
        command: [/usr/lib/postgresql/15/bin/initdb, --data-checksums, --locale=C.UTF-8, /srv/postgres/data]
        creates: /srv/postgres/data
        user: postgres
      content: |
        [Service]
        Type=notify
        User=postgres
        ExecStart=/usr/lib/postgresql/15/bin/postgres -D /srv/postgres/data
        ExecStartPost=/usr/bin/touch /srv/postgres/serving
        ExecStop=/usr/bin/touch /srv/postgres/stopping
        KillMode=mixed
        KillSignal=SIGINT
  # The manual says to raise this for slow disks, and an emulated machine is slow to copy and verify even a small one.
  rollout: {deadline: 1800s}
`

// printStopOfMove prints how long the database was stopped, by the times of the two files that its unit touches. Both machines have proven
// their clocks.
func (d *dev) printStopOfMove(place string) {
	const script = `stat -c %.3Y /srv/postgres/stopping /srv/postgres/serving
		journalctl -u provisionr-agent -o cat | sed -n 's/.*final pass of the copy is done.*seconds=//p' | tail -n 1`
	var stopping, serving, pass float64
	out := d.pv("exec", "db-1", "--", "sh", "-c", script)
	if _, err := fmt.Sscan(out, &stopping, &serving, &pass); err != nil {
		d.t.Fatalf("cannot read the times of the move from %q: %v", out, err)
	}
	fmt.Printf("RESULT move_%s_stop %.2f s goal none ok\n", place, serving-stopping)
	fmt.Printf("RESULT move_%s_stop_without_pass %.2f s goal none ok\n", place, serving-stopping-pass)
	if events := d.pv("events"); strings.Contains(events, "CopySlow") {
		d.t.Errorf("the move has read all the data in the stop:\n%s", events)
	}
}

// TestPostgresMovesWithItsDisk moves a database to another qemu provider and, after new writes, back. It boots three machines.
func TestPostgresMovesWithItsDisk(t *testing.T) {
	t.Parallel()
	d := startDev(t)
	d.pv("apply", "-f", d.manifest(d.second.Fill(fmt.Sprintf(qemuPlace, "east", 0)+"---"+fmt.Sprintf(qemuPlace, "west", 128))), "--yes")
	image := ownImage(t, "", "postgres")
	apply := func(place string) {
		d.pv("apply", "-f", d.manifest(fmt.Sprintf(movingDatabase, place, image.URL, image.Sha256)), "--yes", "--timeout", "40m")
		d.waitReady("db", 1)
	}
	sql := func(query string) string { return strings.TrimSpace(d.pv(psql("db-1", query)...)) }
	const digest = "SELECT count(*), md5(string_agg(v, '' ORDER BY v)) FROM t"
	apply("east")
	d.drainQuickly()
	sql("CREATE TABLE t (v text)")
	// The next machine gives this account another number.
	d.pv("exec", "db-1", "--", "sh", "-c", "usermod -u 777 owner && install -o owner /dev/null /srv/postgres/owned")
	for _, place := range []string{"west", "east"} {
		sql("INSERT INTO t SELECT md5(random()::text) FROM generate_series(1, 50000)")
		want, old := sql(digest), d.bySlot("db")["db-1"].Metadata.Name
		apply(place)
		if got := sql(digest); got != want || d.bySlot("db")["db-1"].Metadata.Name == old {
			t.Fatalf("at %s the table is %s, want %s on another machine than %s", place, got, want, old)
		}
		d.printStopOfMove(place)
		if got := strings.TrimSpace(d.pv("exec", "db-1", "--", "stat", "-c", "%U", "/srv/postgres/owned")); got != "owner" {
			t.Errorf("at %s the file belongs to %s, want owner", place, got)
		}
	}
	if disks := d.pv("audit", "cloud", "east", "west"); strings.Count(disks, "superseded") != 2 || strings.Count(disks, "current") != 1 {
		t.Errorf("want one current disk and two superseded ones:\n%s", disks)
	}
}
