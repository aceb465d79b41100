package plan

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func specOf(t *testing.T, text string) *provisionrv1.PoolSpec {
	t.Helper()
	spec := &provisionrv1.PoolSpec{}
	if err := prototext.Unmarshal([]byte(text), spec); err != nil {
		t.Fatal(err)
	}
	return spec
}

// wantLine checks that lines contain want, or that there are no lines if want is empty.
func wantLine(t *testing.T, caseName string, lines []string, want string) {
	t.Helper()
	got := strings.Join(lines, "\n")
	if !strings.Contains(got, want) || (want == "" && got != "") {
		t.Errorf("%s: got %q, want %q", caseName, got, want)
	}
}

func TestPlanSaysWhichCommandsRun(t *testing.T) {
	const runsOnce, watchesInput = `commands {name: "c" run: "a" creates: "/d"}`, `commands {name: "c" test: "t" run_on: "/in" before: "app"}`
	// Each case has the old spec, the new spec and a part of the expected message, or "" for no message.
	for _, c := range []struct{ was, is, want string }{
		// A new command runs, unless the path in creates shows that its work is done.
		{"", runsOnce, "command c runs on each machine, unless /d has data"},
		{runsOnce, runsOnce, ""},
		// An edit does not rerun a command whose creates path is unchanged, so the plan warns.
		{runsOnce, strings.Replace(runsOnce, `"a"`, `"b"`, 1), "does not run again"},
		// A command runs again if the content of a file under run_on changes, but not if only its mode does.
		{watchesInput + `files {path: "/in/a" content: "1"}`, watchesInput + `files {path: "/in/a" content: "2"}`, "and then starts or restarts app"},
		{watchesInput + `files {path: "/in/a" content: "1"}`, watchesInput + `files {path: "/in/a" content: "1" mode: "0600"}`, ""},
	} {
		change := &provisionrv1.Change{}
		describeCommands(specOf(t, c.was), specOf(t, c.is), change)
		wantLine(t, c.is, slices.Concat(change.Outlook, change.Warnings), c.want)
	}
}
