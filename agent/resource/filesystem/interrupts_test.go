package filesystem

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/converge"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func interrupts(t *testing.T, r converge.Resource) string {
	t.Helper()
	what, err := r.(converge.Interrupting).Interrupts(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return what
}

func TestWhatAMountInterrupts(t *testing.T) {
	m := newMachine(t)
	m.disk("vdb", "", 8)
	want := &agentv1.Filesystem{Disk: 1}
	r := m.resource(want)
	if got := interrupts(t, r); got != "" {
		t.Errorf("a new one where nothing is: %q", got)
	}
	m.write("data/db/x", "")
	if got := interrupts(t, r); !strings.HasPrefix(got, "mount over what is in /data under ") {
		t.Errorf("a new one over data: %q", got)
	}
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := interrupts(t, r); got != "" {
		t.Errorf("one that fell off: %q", got)
	}
	m.mounted("vdb")
	want.Options = []string{"noatime"}
	if got := interrupts(t, m.resource(want)); !strings.HasPrefix(got, "mount /data again under ") {
		t.Errorf("other options: %q", got)
	}
}
