package cluster

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
)

// A server may find a Raft log at startup but no member.json, the file that identifies its cluster. If the bootstrap mark (a file that
// exists while a cluster is being created) is present, creation was interrupted and the log is deleted. Otherwise the log contains real
// data, and the server refuses to start.
// Safeguard: A log without an identity is kept, unless it is that of an unfinished bootstrap.
func TestUnfinishedStart(t *testing.T) {
	for _, test := range []struct {
		name string
		// log and mark create the Raft log and the bootstrap mark. lost completes the bootstrap and then deletes member.json.
		log, mark, lost bool
		want            errs.Kind
		// kept is set if the log must still exist afterwards.
		kept bool
	}{
		{name: "nothing there"},
		{name: "interrupted before the log was created", mark: true},
		{name: "interrupted after the log was created", log: true, mark: true},
		{name: "identity lost", log: true, want: errs.Conflict, kept: true},
		{name: "mark left by a completed bootstrap, identity lost later", log: true, mark: true, lost: true, want: errs.Conflict, kept: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			data := t.TempDir()
			dir := filepath.Join(data, "identity")
			id, err := openIdentity(dir)
			if err != nil {
				t.Fatal(err)
			}
			if test.log {
				if err := os.Mkdir(filepath.Join(data, "raft"), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			if test.mark {
				if err := id.markBootstrap(); err != nil {
					t.Fatal(err)
				}
			}
			if test.lost {
				if err := os.WriteFile(id.file(), []byte(`{"cluster":"c","name":"a"}`), 0o600); err != nil {
					t.Fatal(err)
				}
				if id, err = openIdentity(dir); err != nil || id.member == nil || id.bootstrapping() {
					t.Fatalf("reopened identity = %+v, %v; want a member without the bootstrap mark", id, err)
				}
				if err := os.Remove(id.file()); err != nil {
					t.Fatal(err)
				}
			}
			e := joiner{config: Config{DataDir: data}, id: id}
			if err := e.removeUnfinished(); errs.KindOf(err) != test.want {
				t.Errorf("error %v, want %q", err, test.want)
			}
			if _, err := os.Stat(raftDir(data)); (err == nil) != test.kept {
				t.Errorf("stat of the log: %v, want it to exist: %v", err, test.kept)
			}
		})
	}
}
