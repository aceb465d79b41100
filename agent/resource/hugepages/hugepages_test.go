package hugepages

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestSetAndRemove(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, kernelDir+"enabled", "[always] madvise never\n")
	hosttest.Write(t, h, kernelDir+"defrag", "always madvise [never]\n")
	r := New(&desired.State{Pool: &agentv1.PoolComponent{TransparentHugePages: "never"}}, &h)[0]
	if diff, err := r.Check(t.Context()); err != nil || strings.Count(diff.Diff, "wanted never") != 1 {
		t.Errorf("Check = %q, %v, want exactly one mode to differ", diff.Diff, err)
	}
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{kernelDir + "enabled": "never", bootPath: "w " + kernelDir + "enabled - - - - never\n"} {
		if got, err := h.ReadFile(path); err != nil || !strings.HasPrefix(string(got), want) {
			t.Errorf("%s: %q, %v, want prefix %q", path, got, err, want)
		}
	}
	if err := New(&desired.State{}, &h)[0].Apply(t.Context()); err != nil || New(&desired.State{}, &h) != nil {
		t.Errorf("the setting was not removed: %v", err)
	}
}
