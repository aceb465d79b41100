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

func wantLine(t *testing.T, of string, lines []string, want string) {
	t.Helper()
	if got := strings.Join(lines, "\n"); !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("%s: got %q, want %q", of, got, want)
	}
}

func TestPlanSaysWhichCommandsRun(t *testing.T) {
	const once, again = `commands {name: "c" run: "a" creates: "/d"}`, `commands {name: "c" test: "t" run_on: "/in" before: "app"}`
	for _, c := range []struct{ was, is, want string }{
		{"", once, "command c runs on each machine, unless /d has data"},
		{once, once, ""},
		{once, strings.Replace(once, `"a"`, `"b"`, 1), "does not run again"},
		{again + `files {path: "/in/a" content: "1"}`, again + `files {path: "/in/a" content: "2"}`, "and then starts or restarts app"},
		{again + `files {path: "/in/a" content: "1"}`, again + `files {path: "/in/a" content: "1" mode: "0600"}`, ""},
	} {
		change := &provisionrv1.Change{}
		commandConsequences(specOf(t, c.was), specOf(t, c.is), change)
		wantLine(t, c.is, slices.Concat(change.Outlook, change.Warnings), c.want)
	}
}
