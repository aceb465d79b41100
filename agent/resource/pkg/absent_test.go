package pkg

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func roundOn(h *host.Host, packages ...*agentv1.Package) *prove.Round {
	s := &desired.State{Machine: &agentv1.MachineComponent{}, Pool: &agentv1.PoolComponent{Packages: packages}}
	return &prove.Round{Prover: &prove.Prover{Config: prove.Config{Host: h}}, State: s}
}

func installedStanza(name, fields string) string {
	return fmt.Sprintf("Package: %s\nStatus: install ok installed\nVersion: 1\n%s\n\n", name, fields)
}

// Each case removes the package old, which has one file, and leaves the packages new and other.
func TestAbsentPackageMustTakeItsProgramsWithIt(t *testing.T) {
	const document, program = "/usr/share/doc/old/copyright", "/usr/sbin/oldd"
	for _, c := range []struct {
		name, oldFile, oldFields, newFile, newFields, want string
		listsNew, runs                                     bool
	}{
		{name: "an ordinary package", oldFile: program, oldFields: "Depends: new"},
		{name: "a transitional package", oldFile: document, oldFields: "Depends: new", want: "installed by new"},
		{name: "the pool wants its successor", oldFile: document, oldFields: "Depends: new", listsNew: true},
		{name: "a collection", oldFile: document, oldFields: "Depends: new, other"},
		{name: "a provided name", oldFile: document, newFields: "Provides: old (= 1)", want: "installed by new"},
		{name: "a program of that name", oldFile: document, newFile: "/usr/bin/old", want: "installed by new"},
		{name: "its daemon survives", oldFile: program, runs: true, want: "still runs as process 7"},
	} {
		h, _, _ := hosttest.New(t)
		staying := installedStanza("new", c.newFields) + installedStanza("other", "")
		hosttest.Write(t, h, statusPath, staying+installedStanza("old", c.oldFields))
		for name, file := range map[string]string{"old": c.oldFile, "new": c.newFile} {
			if file != "" {
				hosttest.Write(t, h, infoDir+"/"+name+".list", "/usr\n"+file+"\n")
				hosttest.Write(t, h, file, "")
				_ = os.Chmod(filepath.Join(h.Root, file), 0o755)
			}
		}
		if err := (&packages{host: &h, manager: &apt{}}).recordRemovals([]string{"old"}); err != nil {
			t.Fatal(err)
		}
		hosttest.Write(t, h, statusPath, staying)
		_ = h.Remove(c.oldFile)
		if c.runs {
			hosttest.Write(t, h, "/proc/7/cmdline", "/usr/bin/python3\x00/sbin/oldd\x00")
			hosttest.Write(t, h, "/proc/7/stat", "7 (oldd) S 1 7 7 0 -1")
			_ = os.Symlink(h.Root, filepath.Join(h.Root, "/proc/7/root"))
		}
		listed := []*agentv1.Package{{Name: "old", Absent: true}}
		if c.listsNew {
			listed = append(listed, &agentv1.Package{Name: "new"})
		}
		if v := observeAbsent(roundOn(&h, listed...)); (v.Found == "") != (c.want == "") || !strings.Contains(v.Found, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, v.Found, c.want)
		}
	}
}
