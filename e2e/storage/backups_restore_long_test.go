//go:build machine

package storage

//test:run long

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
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

// TestRebootStartsNothingEmpty reboots a new machine whose initial restore is failing. Redis must not start with an empty database, and
// must get its data once the repository answers again.
func TestRebootStartsNothingEmpty(t *testing.T) {
	d := harness.StartCluster(t)
	l, err := net.Listen("tcp", d.Subnet.Gateway()+":18102")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var refuses atomic.Bool
	repository := &memoryRepository{}
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if refuses.Load() {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		repository.ServeHTTP(w, r)
	}))
	d.SetSecret("kvb", "the-right-password")
	d.ApplyAndWait(d.Subnet.Fill(redisFromBackup))
	d.CLI(harness.ShellArgs("kv-1", "redis-cli set word saved")...)
	d.CLI("backup", "run", "kv")

	refuses.Store(true)
	d.CLI("delete", "machine", "kv-1", "--yes")
	d.WaitForOutput("enabled", harness.ShellArgs("kv-1", "[ ! -e /var/lib/redis/dump.rdb ]; systemctl is-enabled redis-server")...)
	d.WaitForOutput("backup/restore", "status", "--full")
	d.CLI(harness.ShellArgs("kv-1", "touch /run/first-boot; systemd-run sh -c 'sleep 1; systemctl reboot'")...)
	d.WaitForOutput("ConditionResult=no\ninactive", harness.ShellArgs("kv-1", `[ ! -e /run/first-boot ]; systemctl is-active -q multi-user.target
		systemctl show -p ConditionResult redis-server; systemctl is-active redis-server || true`)...)
	refuses.Store(false)
	d.WaitForOutput("saved", harness.ShellArgs("kv-1", "redis-cli get word")...)
}

// TestRestoreCancelledWithoutAgent cancels a restore while the service is stopping and the agent is down. The service must come back
// with the data that it had before the restore.
func TestRestoreCancelledWithoutAgent(t *testing.T) {
	const run = "backups-app-restore-1"
	d := harness.StartCluster(t)
	d.ApplyAndWait(slowToStop)
	d.CLI(harness.ShellArgs("app-1", "echo saved >/srv/app/data/f")...)
	d.CLI("backup", "run", "app")
	d.CLI(harness.ShellArgs("app-1", "echo later >/srv/app/data/f")...)
	d.CLI("workflow", "run", "backups-app-restore", "-p", "machine=app-1", "-p", "snapshot=latest", "--detach")
	d.CLI(harness.ShellArgs("app-1", `until systemctl is-active app | grep deactivating; do sleep 1; done
		systemd-run sh -c 'sleep 1; systemctl stop provisionr-agent; sleep 30; systemctl start provisionr-agent'`)...)
	for { // The agent is down once a command fails.
		if _, err := d.TryCLI("exec", "--timeout", "2s", "app-1", "--", "true"); err != nil {
			break
		}
	}
	d.CLI("workflow", "cancel", run)
	d.CLI("wait", "run/"+run, "--for", "state in (cancelled)", "--timeout", "3m")
	d.ExpectOutput("app-1 has its earlier data", "workflow", "show", run, "-o", "json")
	d.ExpectOutput("nothing was replaced", "workflow", "show", run, "-o", "json")
	d.WaitForOutput("active\nlater", harness.ShellArgs("app-1", "systemctl is-active app; cat /srv/app/data/f")...)
}
