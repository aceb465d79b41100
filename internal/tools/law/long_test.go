package law

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/need"
)

// A part whose tests are gone would pass without running any.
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

// The tests of e2e/guests run nowhere else.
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
	shell(t, `git init -q; echo bin >.gitignore; printf 'first test -e bin/mended; true\nsecond true\n' >tools/long/parts`)
	started := regexp.MustCompile(`== \w+|long_parts_passed \d|exit \d`)
	for _, step := range []struct{ before, want string }{
		{commit, "== first, == second, long_parts_passed 1, exit 1"},
		{"touch bin/mended", "== first, long_parts_passed 2, exit 0"},
		{"true", "long_parts_passed 2, exit 0"},
		{"touch uncommitted", "== first, == second, long_parts_passed 0, exit 0"},
		{commit, "== first, == second, long_parts_passed 2, exit 0"},
	} {
		out := shell(t, step.before+"; tools/long/run; echo exit $?")
		if got := strings.Join(started.FindAllString(out, -1), ", "); got != step.want {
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
