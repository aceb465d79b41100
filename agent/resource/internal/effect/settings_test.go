package effect

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/host"
)

func TestEnvironmentReachesTheService(t *testing.T) {
	for _, c := range []struct{ file, environment, want string }{
		{`PASS='kT4\mq-81x'`, "INVOCATION_ID=1\x00PASS=kT4\\mq-81x\x00", ""},
		{`PASS=kT4\mq-81x`, "INVOCATION_ID=1\x00PASS=kT4mq-81x\x00", "does not get [secret db]"},
		{`PASS=kT4\mq-81x`, "app: worker\x00\x00", ""},
		{`# PASS=kT4\mq-81x`, "INVOCATION_ID=1\x00", ""},
		{"export PORT=80", "INVOCATION_ID=1\x00", "does not get PORT"},
		{"export PORT=80", "INVOCATION_ID=1\x00PORT=80\x00", ""},
	} {
		m := newMachine(t, files{host.SecretsDir + "/s-db.1": `kT4\mq-81x`, "/proc/7/environ": c.environment})
		m.list("/etc/app.unit", c.file, 0o600)
		if err := os.Chtimes(filepath.Join(m.Root, "/etc/app.unit"), time.Time{}, startedAt.Add(-time.Minute)); err != nil {
			t.Fatal(err)
		}
		m.serve("", 0)
		m.expect(Services, c.want)
	}
}

func TestStoredSettingOverridesAFile(t *testing.T) {
	for stored, want := range map[string]string{
		"work_mem = '2048'\n":                  "overrides the setting work_mem",
		"work_mem = '32MB'\nport = '5433'\n":   "",
		"# work_mem = '2048'\nfsync = 'off'\n": "",
	} {
		m := newMachine(t, files{"/data/postgresql.auto.conf": stored, "/proc/7/cmdline": "postgres\x00-c\x00config_file=/etc/pg/postgresql.conf\x00"})
		m.list("/etc/pg/conf.d/site.conf", "work_mem = 32MB # per sort\n", 0o644)
		m.list("/etc/other.conf", "port = 80\n", 0o644)
		m.serve("", 0)
		if err := os.Symlink("/data", filepath.Join(m.Root, "/proc/7/cwd")); err != nil {
			t.Fatal(err)
		}
		m.expect(Services, want)
	}
}
