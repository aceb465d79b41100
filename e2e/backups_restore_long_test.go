//go:build machine && long

package e2e

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// memoryRepository serves version 1 of restic's REST protocol.
type memoryRepository struct{ files sync.Map }

func (m *memoryRepository) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch content, found := m.files.Load(r.URL.Path); {
	case r.URL.Query().Has("create"):
	case r.Method == http.MethodPost:
		if body, err := io.ReadAll(r.Body); err == nil {
			m.files.Store(r.URL.Path, body)
		}
	case r.Method == http.MethodDelete:
		m.files.Delete(r.URL.Path)
	case strings.HasSuffix(r.URL.Path, "/"):
		names := []string{}
		for path := range m.files.Range {
			if name, ok := strings.CutPrefix(path.(string), r.URL.Path); ok {
				names = append(names, name)
			}
		}
		json.NewEncoder(w).Encode(names)
	case found:
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content.([]byte)))
	default:
		http.NotFound(w, r)
	}
}

const redisFromBackup = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: kv}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  packages: [redis-server]
  services: [{name: redis-server}]
  backups: {paths: [/var/lib/redis], before: redis-cli save, startFrom: self, secret: kvb, repository: "rest:http://SUBNET.1:18102/kv"}
`

const slowToStop = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: app}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  files: [{path: /srv/app/data, directory: true}]
  services:
  - name: app
    content: |
      [Service]
      ExecStart=/bin/sleep infinity
      ExecStop=/bin/sleep 25
      [Install]
      WantedBy=multi-user.target
  backups: {paths: [/srv/app/data]}
`

func TestRebootStartsNothingEmpty(t *testing.T) {
	d := startDev(t)
	l, err := net.Listen("tcp", d.subnet.Gateway()+":18102")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go http.Serve(l, &memoryRepository{})
	d.setSecret("kvb", "the-right-password")
	d.applyRecipe(d.subnet.Fill(redisFromBackup))
	d.pv(inShell("kv-1", "redis-cli set word saved")...)
	d.pv("backup", "run", "kv")

	d.setSecret("kvb", "another-password")
	d.pv("delete", "machine", "kv-1", "--yes")
	d.awaitOutput("enabled", inShell("kv-1", "[ ! -e /var/lib/redis/dump.rdb ]; systemctl is-enabled redis-server")...)
	d.awaitOutput("backup/restore", "status", "--full")
	d.pv(inShell("kv-1", "touch /run/first-boot; systemd-run sh -c 'sleep 1; systemctl reboot'")...)
	d.awaitOutput("ConditionResult=no\ninactive", inShell("kv-1", `[ ! -e /run/first-boot ]; systemctl is-active -q multi-user.target
		systemctl show -p ConditionResult redis-server; systemctl is-active redis-server || true`)...)
	d.setSecret("kvb", "the-right-password")
	d.awaitOutput("saved", inShell("kv-1", "redis-cli get word")...)
}

func TestRestoreCancelledWithoutAgent(t *testing.T) {
	const run = "backups-app-restore-1"
	d := startDev(t)
	d.applyRecipe(slowToStop)
	d.pv(inShell("app-1", "echo saved >/srv/app/data/f")...)
	d.pv("backup", "run", "app")
	d.pv(inShell("app-1", "echo later >/srv/app/data/f")...)
	d.pv("workflow", "run", "backups-app-restore", "-p", "machine=app-1", "-p", "snapshot=latest", "--detach")
	d.pv(inShell("app-1", `until systemctl is-active app | grep deactivating; do sleep 1; done
		systemd-run sh -c 'sleep 1; systemctl stop provisionr-agent; sleep 30; systemctl start provisionr-agent'`)...)
	for { // The agent is down once a command fails.
		if _, err := d.try("exec", "--timeout", "2s", "app-1", "--", "true"); err != nil {
			break
		}
	}
	d.pv("workflow", "cancel", run)
	d.pv("wait", "run/"+run, "--for", "state in (cancelled)", "--timeout", "3m")
	d.says("app-1 has its earlier data", "workflow", "show", run, "-o", "json")
	d.says("nothing was replaced", "workflow", "show", run, "-o", "json")
	d.awaitOutput("active\nlater", inShell("app-1", "systemctl is-active app; cat /srv/app/data/f")...)
}
