package plan

import (
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Safeguard: An undo names what it cannot take back.
func TestNotUndone(t *testing.T) {
	const patch, newer = `packages {name: "patch"}`, `packages {name: "patch" version: "2"}`
	const command = `commands {name: "c" run_on: "/in"} files {path: "/in" template: "{{ .Vars.v }}"}`
	// history lists a pool's successive specs, separated by "|". The pool is rolled back to the first. want is a part of the expected
	// note, or "" if everything is reverted.
	for _, c := range []struct{ history, want string }{
		// A package returns to its old version only if the first spec names that version.
		{patch + "|" + newer, "not undone: package patch keeps its installed version"},
		{patch + "|" + newer + "|" + patch, "package patch keeps its installed version"},
		{`packages {name: "patch" version: "1"} |` + newer, ""},
		{patch + `| packages {name: "patch" absent: true}`, "newest version"},
		// The first spec is empty, so nothing manages the package after the rollback.
		{"|" + patch, "package patch stays installed"},
		{`| packages {name: "patch" absent: true}`, "package patch stays removed"},
		// A script's effects remain. The command has run if it is new or its input /in has changed, but not for an unrelated file.
		{"|" + command, "what command c did"},
		{command + "|" + command + `variables {key: "v"}`, "what command c did"},
		{command + patch + "|" + command + patch + `files {path: "/other" content: ""}`, ""},
		{`| timers {name: "t"}`, "what timer t did"},
		// A system service is left as it is, while a unit that the manifest defined is removed. Data is not deleted.
		{`| services {name: "cron" state: "stopped"}`, "service cron stays"},
		{`| services {name: "own" content: ""}`, ""},
		{`| services {name: "db" initialize {creates: "/data"}}`, "keeps its data in /data"},
		// Deletions and changes of OS policy remain, and a rollback keeps the pool's current ttl.
		{`| files {path: "/a" absent: true}`, "file /a stays deleted"},
		{`| users {name: "ann" absent: true}`, "account ann stays deleted"},
		{`| groups {name: "crew" absent: true}`, "group crew stays deleted"},
		{`| os_policy {unattended_upgrades: "all"}`, "upgrades stay"},
		{`| os_policy {selinux: "permissive"}`, "SELinux"},
		{`| ttl {seconds: 60}`, "spec.ttl stays"},
	} {
		tx, pool := state.New().Begin(), &provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: "web"}}
		for text := range strings.SplitSeq(c.history, "|") {
			pool.Metadata.Generation++
			pool.Spec = specOf(t, text)
			tx.Put(&provisionrv1.Revision{Pool: "web", Generation: pool.Metadata.Generation, Spec: pool.Spec})
		}
		wantLine(t, c.history, NotUndone(&tx.Snapshot, pool, tx.Revision("web", 1)), c.want)
	}
}
