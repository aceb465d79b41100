//go:build machine && long

package rollouts

import (
	"regexp"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// TestReloadAccidents gives PostgreSQL and nginx files that they reject or ignore when they reload.
func TestReloadAccidents(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.DrainQuickly()
	for name, try := range map[string]func(*testing.T, *trial){
		"wrapper":    reloadWrapper,
		"postgresql": reloadManualsPostgreSQL,
		"nginx":      reloadManualsNginx,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := &trial{Cluster: d.ForTest(t), pool: name}
			defer r.end()
			try(t, r)
		})
	}
}

// createPostgreSQL boots a database whose client asks for work_mem, which is 8MB. It returns the manifest for any value.
func (r *trial) createPostgreSQL(service map[string]any) func(workMem string) string {
	const (
		login = "\x00\x00\x00\x17\x00\x03\x00\x00user\x00postgres\x00\x00"
		query = "Q\x00\x00\x00\x12SHOW work_mem\x00"
		leave = "X\x00\x00\x00\x04"
	)
	database := daemon{
		Name:     r.pool,
		Packages: []string{"postgresql"},
		Path:     "/etc/postgresql/15/main/conf.d/pool.conf",
		Config:   "work_mem = {{ .Vars.mark }}",
		Files: []any{
			map[string]any{"path": "/etc/postgresql/15/main/conf.d/memory.conf", "content": "listen_addresses = '*'\nport = 8000\n"},
			map[string]any{"path": "/etc/postgresql/15/main/pg_hba.conf", "line": "host postgres postgres samenet trust"},
		},
	}
	manifest := func(workMem string) string { return database.pool(service, workMem, "") }
	r.unit = "postgresql@15-main.service"
	r.create(manifest("8MB"), "8MB", login+query+leave, regexp.MustCompile(`\d+MB`))
	return manifest
}

// reloadWrapper shows that the reload command of a wrapper is not taken for its daemon, whose end would call for a restart.
func reloadWrapper(t *testing.T, r *trial) {
	r.unconfirmed = true
	manifest := r.createPostgreSQL(map[string]any{
		"name":     "postgresql",
		"reloadOn": []string{"/etc/postgresql/15/main"},
		"override": "[Service]\nExecReload=/bin/sleep 1\n", // The agent is then certain to see the command.
	})
	r.step(t, "rejected", func() { r.reject(manifest("8 MB"), "reload", "invalid line") })
	r.step(t, "undone", r.undo)
	r.step(t, "reloaded by hand", func() {
		r.CLI("exec", r.machine.Spec.Slot, "--", "sh", "-ec", "for i in $(seq 20); do systemctl reload postgresql; sleep 0.2; done")
		r.judge("8MB", leeway{})
	})
	r.step(t, "good", func() { r.accept(manifest("16MB"), "reload", "16MB") })
	r.step(t, "ignored and unconfirmed", func() { r.accept(manifest("8MBB"), "reload", "16MB") })
}

func reloadManualsPostgreSQL(t *testing.T, r *trial) {
	manifest := r.createPostgreSQL(manualsService(t, "postgresql"))
	r.step(t, "good", func() { r.accept(manifest("16MB"), "reload", "16MB") })
	r.step(t, "ignored", func() { r.reject(manifest("8MBB"), "reload", "work_mem") })
	r.step(t, "rebooted", r.reboot)
	r.step(t, "undone", r.undo)
	r.step(t, "corrected", func() { r.accept(manifest("32MB"), "reload", "32MB") })
}

// reloadManualsNginx narrows the address of a port. nginx -t accepts that, but the running nginx cannot bind it.
func reloadManualsNginx(t *testing.T, r *trial) {
	web := daemon{Name: r.pool, Packages: []string{"nginx-light"}, Path: "/etc/nginx/conf.d/site.conf"}
	service := manualsService(t, "nginx")
	manifest := func(listen, mark string) string {
		return web.pool(service, mark, "server { listen "+listen+"; return 200 {{ .Vars.mark }}; }")
	}
	r.unit = "nginx.service"
	r.create(manifest("8000", "9990001"), "9990001", "GET / HTTP/1.0\r\n\r\n", markPattern)
	r.step(t, "good", func() { r.accept(manifest("8000", "9990002"), "reload", "9990002") })
	r.step(t, "ignored", func() { r.reject(manifest("127.0.0.1:8000", "9990003"), "reload", "bind()") })
	r.step(t, "rebooted", r.reboot)
	r.step(t, "undone", r.undo)
	r.step(t, "corrected", func() { r.accept(manifest("8000", "9990004"), "reload", "9990004") })
}

// manualsService returns the manual's first entry of services that reloads the named one.
func manualsService(t *testing.T, name string) map[string]any {
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?)```")
	for _, block := range blocks.FindAllStringSubmatch(doctest.Page(t, "reference/machines/services.md"), -1) {
		var example struct{ Services []map[string]any }
		if yaml.Unmarshal([]byte(block[1]), &example) != nil {
			continue // It is not a part of a pool's spec.
		}
		for _, service := range example.Services {
			if service["name"] == name && service["reloadOn"] != nil {
				return service
			}
		}
	}
	t.Fatalf("reference/machines/services.md has no example that reloads %s", name)
	return nil
}
