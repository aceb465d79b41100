package main

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/need"
)

const commit = "git add -A && git -c user.name=test -c user.email=test@example.org -c commit.gpgsign=false commit -qm test"

// A session is a shell command, and what the gate should report.
type session struct{ command, want string }

func TestGateRunsOnlyWhatHasNotPassedAtThisCommit(t *testing.T) {
	runGate(t, "release first test -e bin/fixed; true\nrelease second true\nlong third false\n", []session{
		{"gate", "first: failed, second: passed, parts_passed 2, exit 1"},
		{"touch bin/fixed; gate", "first: passed, parts_passed 3, exit 0"},
		{"gate", "parts_passed 3, exit 0"},
		{"touch new; " + commit + "; gate", "first: passed, second: passed, parts_passed 3, exit 0"},
	})
}

func TestGateDoesNotPassWithUncommittedChanges(t *testing.T) {
	runGate(t, "release first true\nrelease second touch litter\n", []session{
		{"gate", "first: passed, second: passed, parts_passed 0, exit 1"},
		{"gate", "exit 2"},
		{"gate first", "first: passed, parts_passed 0, exit 0"},
	})
}

func TestGateTellsBlockedFromFailed(t *testing.T) {
	const list = "release first needs false\nrelease second echo this is a failure because CI=true; false\nrelease third false\n"
	runGate(t, list, []session{{"gate", "first: blocked, second: blocked, third: failed, parts_passed 1, exit 1"}})
}

func TestGateRunsNamedParts(t *testing.T) {
	runGate(t, "release a/one true\nrelease a/two true\nrelease ab true\n", []session{
		{"gate a", "a/one: passed, a/two: passed, parts_passed 3, exit 0"},
		{"gate a/two", "a/two: passed, parts_passed 3, exit 0"},
		{"gate b", "exit 2"},
	})
}

// runGate runs the sessions in a new repository, whose gate consists of "prepare" and the parts in list.
func runGate(t *testing.T, list string, sessions []session) {
	t.Helper()
	need.Program(t, "git")
	dir := t.TempDir()
	if err := os.CopyFS(dir+"/tools/parts", os.DirFS("../../../tools/parts")); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	if err := os.WriteFile("tools/parts/list", []byte(list+"release prepare true\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	shell(t, "git init -q; echo bin >.gitignore; "+commit)
	// The repository has no Go source, so a go command that prints nothing stands in for the declarations.
	const functions = "go() { :; }; export -f go; gate() { tools/parts/run release $1; echo exit $?; }; "
	report := regexp.MustCompile(`[\w/]+: (passed|failed|blocked)|parts_passed \d|exit \d`)
	for _, s := range sessions {
		out := shell(t, functions+s.command)
		got := strings.TrimPrefix(strings.Join(report.FindAllString(out, -1), ", "), "prepare: passed, ")
		if got != s.want {
			t.Errorf("%s: got %q, want %q:\n%s", s.command, got, s.want, out)
		}
	}
}

func shell(t *testing.T, script string) string {
	t.Helper()
	out, err := exec.Command("bash", "-c", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}
