package released

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/tools/txtar"

	"github.com/provisionr/provisionr/client"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// transferKey is the value of the secret ns2, which signs zone transfers.
	transferKey = "b25seSBmb3IgdGVzdHMsIG5vIHNlY3JldCBhdCBhbGw="
	comment     = `What a server and an agent left on their disks, and what the command line printed of it. The keys and secrets are of this test alone.
`
)

// recordedCommands returns the commands whose output is recorded. Apart from the rows of tables, their output is the same after a restart.
func recordedCommands() []string {
	lines := []string{"get events -o wide", "cluster members -o wide", "dns records -o wide", "dns keys -o wide", "dns ds lab.example.org"}
	for _, kind := range []string{
		"pools", "machines --gone", "slots", "zones", "networks", "providers", "vpns", "vpn-peers", "secrets", "users", "tokens",
		"workflows", "workflow-runs",
	} {
		lines = append(lines, "get "+kind+" -o wide", "get "+kind+" -o json")
	}
	for _, pool := range []string{"db", "halted", "undone", "canary", "app", "moved", "store"} {
		lines = append(lines, "rollout history "+pool+" -o json", "rollout status "+pool+" -o json")
	}
	return append(lines, "lock show app -o json")
}

// recordFolders creates a release's cluster.txtar, when the tests run with -record. It takes a cluster through many user actions, using
// the manifests in testdata/history, so that its data covers many features. It then saves the data of the server and of one agent, and
// the CLI's output. The tests of later releases must be able to load all of it.
func recordFolders(t *testing.T) {
	dir, machines := t.TempDir(), t.TempDir()
	m := start(t, dir, machines)
	m.startReconciling()
	first, second := history(t, "first.yaml"), history(t, "second.yaml")
	m.runWithStdin("only for tests", "secret", "set", "db-password", "-")
	m.runWithStdin(transferKey, "secret", "set", "ns2", "-")
	m.runWithStdin(first, "apply", "--yes", "--no-wait", "-f", "-")
	m.awaitOutput("get pools web -o json", `"state": "ready"`)
	m.awaitOutput("dns keys -o json", "active")
	m.runWithStdin("", "machine", "adopt", "metal-1", "--address", "10.78.0.9")
	m.runWithStdin("", "token", "create", "ci", "--user", "ann")
	m.restore()
	m.runWithStdin(second, "apply", "--yes", "--no-wait", "-f", "-")
	m.runWithStdin("", "delete", "pool", "old", "--yes")
	m.runWithStdin("only for tests, too", "secret", "set", "db-password", "-")
	m.runWithStdin("", "dns", "roll", "lab.example.org")
	m.awaitOutput("get pools web -o json", `"state": "ready"`)
	m.rollouts()
	m.workflows()
	m.revocation()
	m.safeguards()
	m.leaving()
	m.addRecord()
	m.maintenance()

	m.runWithStdin("", "machine", "reboot", "web-1", "--reason", "a new kernel")
	m.awaitQuiet()
	// Saving a snapshot adds an entry to the log, so it comes before the output is recorded.
	state := m.saveState()
	index := fmt.Sprint(readRows(t, filepath.Join(state, snapshotFile))[0].GetHeader().GetVersion().GetIndex())
	recording := &txtar.Archive{Comment: []byte(comment)}
	for _, line := range recordedCommands() {
		out := []byte(m.runWithStdin("", strings.Fields(line)...))
		if strings.HasSuffix(line, "json") {
			out = compact(t, out)
		} else if end := bytes.IndexByte(out, '\n'); end >= 0 {
			out = out[:end+1]
		}
		recording.Files = append(recording.Files, txtar.File{Name: "provisionr " + line, Data: out})
	}
	// The machine of the pool app has the most kinds of resources.
	agents, err := filepath.Glob(filepath.Join(machines, "*", "etc", "app"))
	if err != nil || len(agents) == 0 {
		t.Fatalf("no agent: %v", err)
	}
	agent := t.TempDir()
	for _, part := range agentParts {
		if err := os.CopyFS(filepath.Join(agent, part), os.DirFS(filepath.Join(agents[0], "..", "..", part))); err != nil {
			t.Fatal(err)
		}
	}
	pack(t, recording, agentFolder, agent)
	recording.Files = append(recording.Files, txtar.File{Name: agentState, Data: compact(t, []byte(stateOf(t, agent)))})
	pack(t, recording, stateFolder, state)
	if now := m.awaitQuiet(); now != index {
		t.Fatalf("the state changed from %s to %s meanwhile: record again", index, now)
	}
	m.stop()
	pack(t, recording, serverFolder, dir)
	writeRecording(t, "cluster.txtar", txtar.Format(recording))
}

// restore restores a snapshot, so that the recorded data has both a Raft snapshot and log entries after it. One machine is newer than
// the snapshot, and is taken back into its slot.
func (m *member) restore() {
	m.Helper()
	saved := filepath.Join(m.TempDir(), "snapshot")
	m.runWithStdin("", "wait", "pool/old")
	m.runWithStdin("", "cluster", "snapshot", "save", saved)
	m.runWithStdin("", "machine", "replace", "old-1", "--yes")
	m.awaitOutput("get machines --gone -o wide", "old-1 .* gone")
	m.runWithStdin("", "wait", "pool/old")
	m.runWithStdin("", "cluster", "snapshot", "restore", "--yes", saved)
	m.awaitOutput("get events", "ClusterResumed")
}

// rollouts leaves one rollout done, one halted, one rolled back and one waiting for approval. On the way, machines are replaced
// and removed, a pool is scaled by its schedule, and one expires.
func (m *member) rollouts() {
	m.Helper()
	third := history(m.T, "third.yaml")
	m.runWithStdin(third, "apply", "--yes", "-f", "-")
	m.runWithStdin("", "wait", "pool/brief", "--for", "deleted")
	third = strings.NewReplacer(
		"ttl: 15s", "ttl: 87600h",
		// No file can be written below another file.
		"/etc/app.conf", "/etc/hosts/app.conf",
		"content: first", "content: second",
	).Replace(third)
	m.runWithStdin(third, "apply", "--yes", "--no-wait", "-f", "-")
	m.runWithStdin("", "rollout", "status", "db", "--wait")
	m.runWithStdin("", "machine", "replace", "db-2", "--yes")
	m.awaitOutput("get machines --gone -o wide", "db-2 .* gone")
	m.runWithStdin("", "wait", "pool/db")
	m.runWithStdin("", "machine", "remove", "db-3", "--yes")
	m.awaitOutput("get machines --gone -o wide", "db-3 .* gone")
	m.awaitOutput("rollout status", "halted .* halted ")
	m.awaitOutput("get events -o json", "RolloutUndone")
	m.runWithStdin("", "wait", "pool/undone")
	m.runWithStdin("", "rollout", "pause", "runners", "--reason", "a freeze")
}

// workflows leaves a run that has succeeded, one that was rejected and one that waits for approval.
func (m *member) workflows() {
	m.Helper()
	start := func() (run string) {
		m.runWithStdin("", "workflow", "run", "visit", "-p", "pool=db", "--detach")
		return m.awaitOutput("workflow runs", `(visit-\d+) .* waiting`)[1]
	}
	// Only users may answer.
	m.runWithStdin("", "user", "issue-cert", "ann", "--out", m.TempDir(), "--add-context", "ann")
	m.runWithStdin("", "workflow", "approve", start(), "--yes", "--context", "ann")
	m.awaitOutput("workflow runs", "visit.* succeeded")
	m.runWithStdin("", "workflow", "reject", start(), "--reason", "not today", "--context", "ann")
	m.awaitOutput("workflow runs", "visit.* rejected")
	start()
}

// revocation revokes a user's certificate, and leaves a token for one pool.
func (m *member) revocation() {
	m.Helper()
	dir := m.TempDir()
	m.runWithStdin("", "user", "issue-cert", "bob", "--out", dir)
	m.runWithStdin("", "user", "revoke-cert", "--yes", filepath.Join(dir, "bob.pem"), "--yes")
	m.runWithStdin("", "token", "create", "db", "--user", "bob", "--pool", "db")
}

// safeguards sets a default repository for backups, and grows a protected pool. It deletes another pool, and then its kept disk.
func (m *member) safeguards() {
	m.Helper()
	m.runWithStdin(transferKey, "secret", "set", "backup-key", "-")
	m.runWithStdin("", "backup", "default", "rest:http://127.0.0.1:1/backups")
	m.runWithStdin(history(m.T, "fifth.yaml"), "apply", "--yes", "-f", "-")
	m.runWithStdin("", "scale", "store", "2", "--wait")
	m.runWithStdin("", "delete", "pool", "retired", "--yes", "--wait")
	disk := m.awaitOutput("get disks", `(stage/\S+) .*retired-1`)[1]
	m.runWithStdin("", "delete", "disk", disk, "--yes")
}

// leaving deletes a user who has made credentials, and has started and approved a run, which a pool's owner then takes over. It also
// revokes a join token, and replaces the join key.
func (m *member) leaving() {
	m.Helper()
	for _, user := range []string{"leaver", "team"} {
		m.runWithStdin("", "user", "issue-cert", user, "--out", m.TempDir(), "--add-context", user)
	}
	m.runWithStdin("", "token", "create", "left", "--user", "bob", "--context", "leaver")
	m.runWithStdin("", "cluster", "join-token", "--context", "leaver")
	m.runWithStdin("", "workflow", "run", "release", "--detach", "--context", "leaver")
	run := m.awaitOutput("workflow runs", `(release-\d+) .* waiting`)[1]
	m.runWithStdin("", "workflow", "approve", run, "--yes", "--context", "leaver")
	m.runWithStdin("", "delete", "user", "leaver", "--yes")
	m.awaitOutput("workflow runs", run+" .* paused")
	m.runWithStdin("", "workflow", "resume", run, "--context", "team")
	m.awaitOutput("workflow runs", run+" .* waiting")

	m.runWithStdin("", "cluster", "rotate-authority", "join", "--yes")
	m.runWithStdin("", "cluster", "join-token")
	token := m.awaitOutput("cluster join-token list -o json", `"id": "([^"]+)"`)[1]
	m.runWithStdin("", "cluster", "join-token", "delete", token, "--yes")
	m.runWithStdin("", "machine", "adopt", "metal-1", "--address", "10.78.0.9")
}

// addRecord adds a DNS record through the API, so that it does not belong to its zone's manifest.
func (m *member) addRecord() {
	m.Helper()
	config, err := client.LoadConfig("")
	if err != nil {
		m.Fatal(err)
	}
	c, err := client.Connect(config)
	if err != nil {
		m.Fatal(err)
	}
	defer c.Close()
	record := &provisionrv1.StaticRecord{Name: "printer", Addresses: []string{"192.0.2.7"}}
	if _, err := c.Infra.PutRecord(m.Context(), &provisionrv1.PutRecordRequest{Zone: "lab", Record: record}); err != nil {
		m.Fatal(err)
	}
}

// maintenance begins a bake, moves a pool with its data, reorders a pool's providers, grows a disk, rolls out a network's settings and
// takes a secret's value back. It leaves a machine held and a schedule suspended.
func (m *member) maintenance() {
	m.Helper()
	fourth := history(m.T, "fourth.yaml")
	m.runWithStdin("only for tests", "secret", "set", "app-password", "-")
	m.runWithStdin(fourth, "apply", "--yes", "-f", "-")
	m.awaitOutput("get events -o json", "ImageBaking") // Simulated machines never finish a bake.
	fourth = strings.NewReplacer(
		"provider: stage", "provider: west",
		"providers: [stage, west]", "providers: [west, stage]",
		"sizeGib: 10", "sizeGib: 20",
		"ntpServers: [10.79.0.1]", "ntpServers: [10.79.0.2]",
	).Replace(fourth)
	m.runWithStdin(fourth, "apply", "--yes", "-f", "-")
	m.awaitOutput("get machines --gone -o wide", "moved-1 .* gone")
	m.runWithStdin("only for tests, too", "secret", "set", "app-password", "-")
	m.runWithStdin("", "rollout", "status", "app", "--wait")
	m.runWithStdin("", "rollout", "undo", "app", "--yes")
	m.runWithStdin("", "workflow", "run", "nightly")
	m.runWithStdin("", "workflow", "suspend", "nightly", "--reason", "the storage is being moved")
	m.runWithStdin("", "machine", "hold", "spread-1", "--for", "1m", "--reason", "checking the file system")
}

// awaitQuiet waits until the state has stopped changing, and returns the log index.
func (m *member) awaitQuiet() string {
	m.Helper()
	last := ""
	for same := 0; same < 20; same++ {
		time.Sleep(100 * time.Millisecond)
		info := m.runWithStdin("", "cluster", "info")
		_, index, _ := strings.Cut(info, "log index:")
		index, _, _ = strings.Cut(index, "\n")
		if index = strings.TrimSpace(index); index != last {
			last, same = index, 0
		}
	}
	return last
}

func compact(t *testing.T, text []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := json.Compact(&b, text); err != nil {
		t.Fatal(err)
	}
	return append(bytes.TrimSpace(b.Bytes()), '\n')
}

func history(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", "history", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// awaitOutput waits until a command prints something that matches a regular expression, and returns the match with its groups.
func (m *member) awaitOutput(command, pattern string) (match []string) {
	m.Helper()
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		out := m.runWithStdin("", strings.Fields(command)...)
		if match = regexp.MustCompile(pattern).FindStringSubmatch(out); match != nil {
			return match
		}
		if time.Now().After(end) {
			m.Fatalf("provisionr %s has no %s:\n%s", command, pattern, out)
		}
	}
}
