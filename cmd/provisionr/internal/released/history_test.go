package released

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/tools/txtar"
)

const (
	// transferKey is the value of the secret ns2, which signs zone transfers.
	transferKey = "b25seSBmb3IgdGVzdHMsIG5vIHNlY3JldCBhdCBhbGw="
	comment     = `What a server and an agent left on their disks, and what the command line printed of it. The keys and secrets are of this test alone.
`
)

// printed returns the commands whose output is recorded. Apart from the rows of tables, their output is the same after a restart.
func printed() []string {
	lines := []string{"get events -o wide", "cluster members -o wide", "dns records -o wide", "dns keys -o wide", "dns ds lab.example.org"}
	for _, kind := range []string{
		"pools", "machines --gone", "slots", "zones", "networks", "providers", "vpns", "vpn-peers", "secrets", "users", "tokens",
		"workflows", "workflow-runs",
	} {
		lines = append(lines, "get "+kind+" -o wide", "get "+kind+" -o json")
	}
	for _, pool := range []string{"db", "halted", "undone", "canary", "app", "moved"} {
		lines = append(lines, "rollout history "+pool+" -o json", "rollout status "+pool+" -o json")
	}
	return lines
}

// recordFolders runs a cluster through many user actions, and records the resulting data of the server and of an agent for later
// releases to open.
func recordFolders(t *testing.T) {
	dir, machines := t.TempDir(), t.TempDir()
	m := start(t, dir, machines)
	m.act()
	first, second := history(t, "first.yaml"), history(t, "second.yaml")
	m.run("only for tests", "secret", "set", "db-password", "-")
	m.run(transferKey, "secret", "set", "ns2", "-")
	m.run(first, "apply", "--yes", "--no-wait", "-f", "-")
	m.until("get pools web -o json", `"state": "ready"`)
	m.until("dns keys -o json", "active")
	m.run("", "machine", "adopt", "metal-1", "--address", "10.78.0.9")
	m.run("", "token", "create", "ci", "--user", "ann")
	saved := filepath.Join(t.TempDir(), "snapshot")
	m.run("", "cluster", "snapshot", "save", saved)
	// The state goes on from a snapshot, and a log after it.
	m.run("", "cluster", "snapshot", "restore", "--yes", saved)
	m.until("get events", "ClusterResumed")
	m.run(second, "apply", "--yes", "--no-wait", "-f", "-")
	m.run("", "delete", "pool", "old", "--yes")
	m.run("only for tests, too", "secret", "set", "db-password", "-")
	m.run("", "dns", "roll", "lab.example.org")
	m.until("get pools web -o json", `"state": "ready"`)
	m.rollouts()
	m.workflows()
	m.revocation()
	m.maintenance()

	m.run("", "machine", "reboot", "web-1", "--reason", "a new kernel")
	index := m.awaitQuiet()
	kept := &txtar.Archive{Comment: []byte(comment)}
	for _, line := range printed() {
		out := []byte(m.run("", strings.Fields(line)...))
		if strings.HasSuffix(line, "json") {
			out = compact(t, out)
		} else if end := bytes.IndexByte(out, '\n'); end >= 0 {
			out = out[:end+1]
		}
		kept.Files = append(kept.Files, txtar.File{Name: "provisionr " + line, Data: out})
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
	pack(t, kept, agentFolder, agent)
	kept.Files = append(kept.Files, txtar.File{Name: agentState, Data: compact(t, []byte(stateOf(t, agent)))})
	pack(t, kept, stateFolder, m.saveState())
	if now := m.awaitQuiet(); now != index {
		t.Fatalf("the state changed from %s to %s meanwhile: record again", index, now)
	}
	m.stop()
	pack(t, kept, serverFolder, dir)
	writeRecording(t, "cluster.txtar", txtar.Format(kept))
}

// rollouts leaves one rollout done, one halted, one rolled back and one waiting for approval. On the way, machines are replaced
// and removed, a pool is scaled by its schedule, and one expires.
func (m *member) rollouts() {
	m.Helper()
	third := history(m.T, "third.yaml")
	m.run(third, "apply", "--yes", "-f", "-")
	m.run("", "wait", "pool/brief", "--for", "deleted")
	third = strings.NewReplacer(
		"ttl: 15s", "ttl: 87600h",
		// No file can be written below another file.
		"/etc/app.conf", "/etc/hosts/app.conf",
		"content: first", "content: second",
	).Replace(third)
	m.run(third, "apply", "--yes", "--no-wait", "-f", "-")
	m.run("", "rollout", "status", "db", "--wait")
	m.run("", "machine", "replace", "db-2", "--yes")
	m.until("get machines --gone -o wide", "db-2 .* gone")
	m.run("", "wait", "pool/db")
	m.run("", "machine", "remove", "db-3", "--yes")
	m.until("get machines --gone -o wide", "db-3 .* gone")
	m.until("rollout status", "halted .* halted ")
	m.until("get events -o json", "RolloutUndone")
	m.run("", "wait", "pool/undone")
	m.run("", "rollout", "pause", "runners", "--reason", "a freeze")
}

// workflows leaves a run that has succeeded, one that was rejected and one that waits for approval.
func (m *member) workflows() {
	m.Helper()
	start := func() (run string) {
		m.run("", "workflow", "run", "visit", "-p", "pool=db", "--detach")
		return m.until("workflow runs", `(visit-\d+) .* waiting`)[1]
	}
	// Only users may answer.
	m.run("", "user", "issue-cert", "ann", "--out", m.TempDir(), "--add-context", "ann")
	m.run("", "workflow", "approve", start(), "--yes", "--context", "ann")
	m.until("workflow runs", "visit.* succeeded")
	m.run("", "workflow", "reject", start(), "--message", "not today", "--context", "ann")
	m.until("workflow runs", "visit.* rejected")
	start()
}

// revocation revokes a user's certificate, and leaves a token for one pool.
func (m *member) revocation() {
	m.Helper()
	dir := m.TempDir()
	m.run("", "user", "issue-cert", "bob", "--out", dir)
	m.run("", "user", "revoke-cert", filepath.Join(dir, "bob.pem"))
	m.run("", "token", "create", "db", "--user", "bob", "--pool", "db")
}

// maintenance begins a bake, moves a pool, grows a disk, rolls out a network's settings and takes a secret's value back. It leaves a
// machine held and a schedule suspended.
func (m *member) maintenance() {
	m.Helper()
	fourth := history(m.T, "fourth.yaml")
	m.run("only for tests", "secret", "set", "app-password", "-")
	m.run(fourth, "apply", "--yes", "-f", "-")
	m.until("get events -o json", "ImageBaking") // Simulated machines never finish a bake.
	fourth = strings.NewReplacer(
		"provider: stage", "provider: west",
		"sizeGib: 10", "sizeGib: 20",
		"ntpServers: [10.79.0.1]", "ntpServers: [10.79.0.2]",
	).Replace(fourth)
	m.run(fourth, "apply", "--yes", "-f", "-")
	m.until("get machines --gone -o wide", "moved-1 .* gone")
	m.run("only for tests, too", "secret", "set", "app-password", "-")
	m.run("", "rollout", "status", "app", "--wait")
	m.run("", "rollout", "undo", "app", "--yes")
	m.run("", "workflow", "run", "nightly")
	m.run("", "workflow", "suspend", "nightly", "--reason", "the storage is being moved")
	m.run("", "machine", "hold", "spread-1", "--for", "1m", "--reason", "checking the file system")
}

// awaitQuiet waits until the state has stopped changing, and returns the log index.
func (m *member) awaitQuiet() string {
	m.Helper()
	last := ""
	for same := 0; same < 20; same++ {
		time.Sleep(100 * time.Millisecond)
		info := m.run("", "cluster", "info")
		_, index, _ := strings.Cut(info, "log index")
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

// until waits until a command prints something that matches a regular expression, and returns the match with its groups.
func (m *member) until(command, pattern string) (match []string) {
	m.Helper()
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		out := m.run("", strings.Fields(command)...)
		if match = regexp.MustCompile(pattern).FindStringSubmatch(out); match != nil {
			return match
		}
		if time.Now().After(end) {
			m.Fatalf("provisionr %s has no %s:\n%s", command, pattern, out)
		}
	}
}
