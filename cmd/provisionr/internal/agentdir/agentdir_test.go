package agentdir

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
)

func write(t *testing.T, path, content string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func TestPackagedAgentIsFound(t *testing.T) {
	usr := t.TempDir()
	write(t, usr+"/lib/provisionr/provisionr-agent-arm64", "")
	if dir, err := (installation{bin: usr + "/bin"}).find(t.Context()); dir != usr+"/lib/provisionr" {
		t.Errorf("found %q, %v; want the package's lib/provisionr", dir, err)
	}
}

func TestAgentHasTheServersVersion(t *testing.T) {
	goCache, err := exec.Command("go", "env", "GOCACHE").Output()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("GOCACHE", strings.TrimSpace(string(goCache)))
	t.Setenv("GOFLAGS", os.Getenv("GOFLAGS")+" -buildvcs=false")
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	var log strings.Builder
	in := installation{bin: t.TempDir(), source: t.TempDir(), module: debug.Module{Path: "example.test/m", Version: "(devel)"}, log: &log}
	write(t, in.source+"/go.mod", "module example.test/m\n")
	for _, name := range []string{"agent", "wireguard"} {
		write(t, in.source+"/cmd/provisionr-"+name+"/main.go", "package main\nfunc main() { print(`"+name+"`) }\n")
	}
	agent := func() string {
		t.Helper()
		dir, err := in.find(t.Context())
		if err != nil {
			t.Fatalf("%v\n%s", err, &log)
		}
		target, err := os.Readlink(filepath.Join(dir, "provisionr-agent-"+runtime.GOARCH))
		if err != nil {
			t.Fatal(err)
		}
		return target
	}

	// Without an installed agent, find builds one from the source.
	built := agent()
	if out, err := exec.Command(built).CombinedOutput(); string(out) != "agent" || !strings.Contains(log.String(), "building provisionr-agent") {
		t.Errorf("the built agent prints %q, %v; the log is\n%s", out, err, &log)
	}
	// An agent of the same version next to the server is preferred.
	sibling := in.bin + "/provisionr-agent"
	if err := os.Rename(built, sibling); err != nil {
		t.Fatal(err)
	}
	if got := agent(); got != sibling {
		t.Errorf("uses %s instead of the installed agent", got)
	}
	// If neither that agent nor the source has the server's version, find fails.
	in.module.Version = "v1.0.0"
	if _, err := in.find(t.Context()); err == nil || !strings.Contains(err.Error(), "has changed since version v1.0.0") {
		t.Errorf("with an agent and a source of another version: %v", err)
	}
}
