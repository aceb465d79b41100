package group_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/group"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const initialGroups = "root:x:0:\nhdfs:x:900:\n"

func TestConverge(t *testing.T) {
	for _, c := range []struct {
		name, wantDiff, wantCommands string
		want                         *agentv1.Group
	}{
		{"already exists", "", "", &agentv1.Group{Name: "hdfs"}},
		{"already exists with the GID", "", "", &agentv1.Group{Name: "hdfs", Gid: 900}},
		{"new", "group is missing", "groupadd yarn", &agentv1.Group{Name: "yarn"}},
		{"new with a number", "group is missing", "groupadd --gid 950 --system yarn", &agentv1.Group{Name: "yarn", Gid: 950, System: true}},
		{"to be removed", "group exists, wanted absent", "groupdel hdfs; groupadd --gid 900 removed-900", &agentv1.Group{Name: "hdfs", Absent: true}},
		{"already absent", "", "", &agentv1.Group{Name: "yarn", Absent: true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, commands, _ := hosttest.New(t)
			groupFile := filepath.Join(h.Root, "etc/group")
			if err := errors.Join(os.MkdirAll(filepath.Dir(groupFile), 0o755), os.WriteFile(groupFile, []byte(initialGroups), 0o644)); err != nil {
				t.Fatal(err)
			}
			commands.On("groupadd", func(call hosttest.Call) (host.Result, error) {
				f := strings.Fields(call.Line)
				now, err := os.ReadFile(groupFile)
				return host.Result{}, errors.Join(err, os.WriteFile(groupFile, append(now, f[len(f)-1]+":x:950:\n"...), 0o644))
			})
			commands.On("groupdel", func(hosttest.Call) (host.Result, error) {
				return host.Result{}, os.WriteFile(groupFile, []byte("root:x:0:\n"), 0o644)
			})
			r := group.New(&desired.State{Pool: &agentv1.PoolComponent{Groups: []*agentv1.Group{c.want}}}, &h)[0]
			if d, err := r.Check(t.Context()); err != nil || d.Diff != c.wantDiff {
				t.Errorf("Check before Apply = %q, %v, want %q", d.Diff, err, c.wantDiff)
			}
			if err := r.Apply(t.Context()); err != nil {
				t.Fatal(err)
			}
			if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
				t.Errorf("Check after Apply = %q, %v, want no diff", d.Diff, err)
			}
			if got := strings.Join(commands.Lines(), "; "); got != c.wantCommands {
				t.Errorf("ran %q, want %q", got, c.wantCommands)
			}
		})
	}
}

// Safeguard: The group with ID 0 is never removed.
func TestRefused(t *testing.T) {
	h, commands, _ := hosttest.New(t)
	groupFile := filepath.Join(h.Root, "etc/group")
	if err := errors.Join(os.MkdirAll(filepath.Dir(groupFile), 0o755), os.WriteFile(groupFile, []byte(initialGroups), 0o644)); err != nil {
		t.Fatal(err)
	}
	// Changing the GID of an existing group is refused too, because files refer to it.
	for _, want := range []*agentv1.Group{{Name: "hdfs", Gid: 901}, {Name: "root", Absent: true}} {
		r := group.New(&desired.State{Pool: &agentv1.PoolComponent{Groups: []*agentv1.Group{want}}}, &h)[0]
		if err := r.Apply(t.Context()); err == nil || errs.HintOf(err) == "" {
			t.Errorf("Apply of %s = %v, want an error with a hint", want.Name, err)
		}
	}
	if lines := commands.Lines(); len(lines) > 0 {
		t.Errorf("ran %q, want no commands", lines)
	}
}

func TestAnAbsentGroupComesAfterItsAccounts(t *testing.T) {
	h, _, _ := hosttest.New(t)
	r := group.New(&desired.State{Pool: &agentv1.PoolComponent{
		Groups: []*agentv1.Group{{Name: "hdfs", Absent: true}}, Users: []*agentv1.User{{Name: "ada", Absent: true}, {Name: "bob"}},
	}}, &h)[0]
	if !slices.Equal(r.Traits().After, []string{"package", "filesystem/owners", "user/ada"}) {
		t.Error("want the group ordered after package, filesystem/owners and user/ada")
	}
	if len(r.Traits().Triggers) != 1 {
		t.Error("want exactly one trigger")
	}
}
