package pkg

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/changetest"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// fakeSimulation makes apt-get --simulate print output. The result points to the targets of the last real installation.
func (m *machine) fakeSimulation(output string) (installed *string) {
	installed = new(string)
	m.commands.On("apt-get", func(call hosttest.Call) (host.Result, error) {
		if strings.Contains(call.Line, "--simulate") {
			return host.Result{Stdout: []byte(output)}, nil
		}
		if _, targets, ok := strings.Cut(call.Line, " install "); ok {
			*installed = targets
			for name := range strings.FieldsSeq(targets) {
				m.write(statusPath, m.read(statusPath)+"\nPackage: "+name+"\nStatus: install ok installed\nVersion: 1\n")
			}
		}
		return host.Result{}, nil
	})
	return installed
}

// Interrupts must report each installed package that a change would replace or remove, because that may restart services. Adding a
// package or an apt hold is no interruption. The fake machine has nano 7.2-1 and chrony installed, but not vim.
func TestWhatPackagesInterrupt(t *testing.T) {
	const messagePrefix = "change packages under what the machine serves: "
	const installsVim = "Inst vim (2:9.0 Debian:12/stable [amd64])\nConf vim (2:9.0 Debian:12/stable [amd64])\n"
	for _, c := range []struct {
		name             string
		want             []*agentv1.Package
		simulation       string
		wantInterruption string
	}{
		{"new", []*agentv1.Package{{Name: "vim"}}, installsVim, ""},
		{"new, with others", []*agentv1.Package{{Name: "vim"}}, "Remv nano [7.2-1]\nInst libc6 [2.36-1] (2.36-2 Debian:12/stable [amd64])\n" + installsVim,
			messagePrefix + "libc6 2.36-1 to 2.36-2, nano is removed"},
		{"another version", []*agentv1.Package{{Name: "nano", Version: "7.2-2"}, {Name: "vim"}}, installsVim, messagePrefix + "nano 7.2-1 to 7.2-2"},
		{"removed", []*agentv1.Package{{Name: "nano", Absent: true}}, "", messagePrefix + "nano is removed"},
		{"held", []*agentv1.Package{{Name: "nano", Hold: true}}, "", ""},
	} {
		m := newMachine(t)
		m.fakeSimulation(c.simulation)
		r := m.resource()
		r.want = c.want
		if got, err := changetest.Interrupts(t.Context(), r); got != c.wantInterruption || err != nil {
			t.Errorf("%s: %q, %v, want %q", c.name, got, err, c.wantInterruption)
		}
		if slices.ContainsFunc(m.commands.Lines(), func(line string) bool { return !strings.Contains(line, "--simulate") }) {
			t.Errorf("%s: ran %q, want only simulations", c.name, m.commands.Lines())
		}
	}
}

// ApplyRest applies the part of a change that cannot interrupt services. It installs vim, unless apt's simulation shows that this would
// remove nano. The upgrade of nano and the removal of chrony stay pending in both cases.
func TestApplyRestInstallsOnlyPureAdditions(t *testing.T) {
	want := []*agentv1.Package{{Name: "nano", Version: "7.2-2"}, {Name: "chrony", Absent: true}, {Name: "vim"}}
	for simulation, installs := range map[string]string{"Inst vim (2:9.0 Debian:12/stable [amd64])\n": "vim", "Remv nano [7.2-1]\n": ""} {
		m := newMachine(t)
		installed := m.fakeSimulation(simulation)
		r := m.resource()
		r.want = want
		if err := r.applyRest(t.Context()); err != nil || *installed != installs {
			t.Errorf("installed %q, want %q, %v", *installed, installs, err)
		}
		d, err := r.Check(t.Context())
		if diff := cmp.Diff(installs == "", strings.Contains(d.Diff, "+vim")); diff != "" || !strings.Contains(d.Diff, "-chrony") || err != nil {
			t.Errorf("Check = %q, %v, want the changes that were not applied", d.Diff, err)
		}
		before := len(m.commands.Lines())
		if err := r.applyRest(t.Context()); err != nil || installs != "" && len(m.commands.Lines()) != before {
			t.Errorf("second ApplyRest ran %q, %v, want no further commands", m.commands.Lines()[before:], err)
		}
	}
}
