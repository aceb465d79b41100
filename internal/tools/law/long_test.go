package law

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/need"
)

// The file tools/long/parts divides the long test suite into parts, which select tests by name. A part whose tests were renamed or
// deleted would pass without running anything.
func TestLongSuiteNamesTestsThatExist(t *testing.T) {
	t.Chdir("../../..")
	tests := shell(t, ". tools/long/verbs.sh; booted_packages | xargs grep -rh --include='*_test.go' '^func Test'")
	for name := range strings.FieldsSeq(shell(t, ". tools/long/verbs.sh; named booted")) {
		name, _, _ = strings.Cut(name, "/")
		if count := strings.Count(tests, "func Test"+name+"("); count != 1 {
			t.Errorf("tools/long/parts names Test%s, which is in %d of the packages that use e2e/harness, want 1", name, count)
		}
	}
}

func TestRunFlagsNameTestsThatExist(t *testing.T) {
	t.Chdir("../../..")
	tests := shell(t, "tools/sources '*_test.go' | xargs -0 grep -h '^func Test'")
	for name := range strings.FieldsSeq(shell(t, `grep -ohP -- '-run \W*\KTest\w+' Makefile tools/long/parts`)) {
		if !strings.Contains(tests, "func "+name) {
			t.Errorf("the Makefile or tools/long/parts has -run %s, which matches no test", name)
		}
	}
}

// Only the long suite runs the tests in e2e/guests, so it must name every one of them.
func TestLongSuiteNamesExactlyTheTestsOfGuests(t *testing.T) {
	t.Chdir("../../..")
	tests := shell(t, `grep -ohP '^func Test\K\w+(?=\(t )' e2e/guests/*_test.go | sort | xargs`)
	if named := shell(t, ". tools/long/verbs.sh; named guests | cut -d/ -f1 | sort -u | xargs"); named != tests {
		t.Errorf("tools/long/parts names\n%s\nbut e2e/guests has\n%s", named, tests)
	}
}

func TestLongSuiteRunsOnlyWhatHasNotPassedAtThisCommit(t *testing.T) {
	need.Program(t, "git")
	dir := t.TempDir()
	if err := os.CopyFS(dir+"/tools/long", os.DirFS("../../../tools/long")); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	const commit = "git add -A && git -c user.name=test -c user.email=test@example.org -c commit.gpgsign=false commit -qm test"
	// The fake suite has two parts. "first" fails until bin/fixed exists, and "second" always passes.
	shell(t, `git init -q; echo bin >.gitignore; printf 'first test -e bin/fixed; true\nsecond true\n' >tools/long/parts`)
	progress := regexp.MustCompile(`== \w+|long_parts_passed \d|exit \d`)
	for _, step := range []struct{ before, want string }{
		{commit, "== first, == second, long_parts_passed 1, exit 1"},
		{"touch bin/fixed", "== first, long_parts_passed 2, exit 0"},              // Only the failed part runs again.
		{"true", "long_parts_passed 2, exit 0"},                                   // Nothing is left to run.
		{"touch uncommitted", "== first, == second, long_parts_passed 0, exit 0"}, // Results in a dirty tree are not recorded.
		{commit, "== first, == second, long_parts_passed 2, exit 0"},              // A new commit runs everything.
	} {
		out := shell(t, step.before+"; tools/long/run; echo exit $?")
		if got := strings.Join(progress.FindAllString(out, -1), ", "); got != step.want {
			t.Errorf("after %s: got %q, want %q:\n%s", step.before, got, step.want, out)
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
