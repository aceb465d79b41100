package effect

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestAFileThatIsNewerThanItsDatabaseHasNoEffect(t *testing.T) {
	for name, c := range map[string]struct {
		database string
		age      time.Duration
		hasRun   bool
		want     string
	}{
		"older":                   {database: "\x00", age: time.Hour, want: "/etc/aliases.db, which is older"},
		"newer":                   {database: "\x00", age: -time.Hour},
		"a text":                  {database: "@ SOA", age: time.Hour},
		"a program's data":        {database: "SQLite format 3\x00", age: time.Hour},
		"repaired, and unchanged": {database: "\x00", age: time.Hour, hasRun: true},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t, files{"/etc/aliases.db": c.database})
			m.list("/etc/aliases", "billing: root\n", 0o644)
			m.round.State.Pool.Commands = []*agentv1.Command{{Name: "aliases", RunOn: []string{"/etc/aliases"}}}
			if c.hasRun {
				m.Write(t, conffile.StateDir+"/commands/aliases.ran", "")
			}
			if err := os.Chtimes(filepath.Join(m.Root, "/etc/aliases.db"), time.Time{}, time.Now().Add(-c.age)); err != nil {
				t.Fatal(err)
			}
			m.expect(Files, c.want)
		})
	}
}

func TestATableThatWasNeverCompiledHasNoEffect(t *testing.T) {
	for setting, want := range map[string]string{
		"maps = hash:/etc/mail/virtual":     "/etc/mail/virtual.db is missing",
		"# maps = hash:/etc/mail/virtual":   "",
		"maps = texthash:/etc/mail/virtual": "",
	} {
		m := newMachine(t, nil)
		m.list("/etc/mail/main.cf", setting, 0o644)
		m.round.State.Pool.Files[len(m.round.State.Pool.Files)-1].Source = &agentv1.File_Content{Content: []byte(setting)}
		m.list("/etc/mail/virtual", "a b\n", 0o644)
		m.expect(Files, want)
	}
}
