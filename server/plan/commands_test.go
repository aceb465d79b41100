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
	const readsV = `commands {name: "c" run: "{{ .Vars.v }}" render: true creates: "/d"}`
	const formats = `services {name: "db" initialize {command: "a" creates: "/d" once_per: "machine"}}`
	// Each case has the old spec, the new spec and a part of the expected message, or "" for no message.
	for _, c := range []struct{ was, is, want string }{
		// A new command runs, unless the path in creates shows that its work is done.
		{"", runsOnce, "command c runs on each machine, unless /d has data"},
		{runsOnce, runsOnce, ""},
		// An edit with the same guard is refused, unless the command says what follows it.
		{runsOnce, strings.Replace(runsOnce, `"a"`, `"b"`, 1), "halts the rollout where it has run and /d has data: set onEdit"},
		{runsOnce, strings.Replace(runsOnce, `"a"`, `"b" on_edit: "run"`, 1), "command c runs on each machine"},
		{runsOnce, strings.Replace(runsOnce, `"a"`, `"b" on_edit: "keep"`, 1), "keep its earlier result"},
		{readsV + `variables {key: "v" value: "1"}`, readsV + `variables {key: "v" value: "2"}`, "halts the rollout"},
		{readsV + `variables {key: "w" value: "1"}`, readsV + `variables {key: "w" value: "2"}`, ""},
		{formats, strings.Replace(formats, `"a"`, `"b"`, 1), "initialize of db is edited, which halts the rollout"},
		{formats, strings.Replace(formats, `"a"`, `"b" on_edit: "keep"`, 1), "does not run again where /d has data"},
		// A command runs again if the content of a file under run_on changes, but not if only its mode does.
		{watchesInput + `files {path: "/in/a" content: "1"}`, watchesInput + `files {path: "/in/a" content: "2"}`, "and then starts or restarts app"},
		{watchesInput + `files {path: "/in/a" content: "1"}`, watchesInput + `files {path: "/in/a" content: "1" mode: "0600"}`, ""},
	} {
		change := &provisionrv1.Change{}
		describeCommands(specOf(t, c.was), specOf(t, c.is), change)
		wantLine(t, c.is, slices.Concat(change.Outlook, change.Warnings), c.want)
	}
}
