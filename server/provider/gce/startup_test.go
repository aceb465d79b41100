package gce_test

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	"github.com/provisionr/provisionr/server/provider"
)

// scriptOf launches a machine and returns its startup script.
func scriptOf(t *testing.T, change func(provider.LaunchRequest)) string {
	t.Helper()
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.newProvider(t, cluster, true)
	r := requestFor(t, p, "m-1", newWish())
	change(r)
	for range 2 {
		if _, err := p.Launch(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	return *h.Requested("pv-1")[0].Metadata.Items[0].Value
}

// TestStartupScript runs the script in a real shell whose PATH contains only stub commands. The script must retry a failed installation
// of cloud-init, pass the proxy only to the package manager, and do nothing at the second boot.
func TestStartupScript(t *testing.T) {
	const proxy = "http://me:it's$(true)`x`\\s3cret@proxy.test:3128"
	script := scriptOf(t, func(r provider.LaunchRequest) { r.Request.HttpProxy = proxy })
	for _, manager := range []string{"apt-get", "dnf"} {
		dir := t.TempDir()
		const log = `printf '%s\n' "${0##*/} $1 [$http_proxy] [$https_proxy]" >>log` + "\n"
		// The stub package manager fails every command except its second install, which links the stub "package" as cloud-init.
		for name, body := range map[string]string{
			"mkdir": "", "sleep": "", "package": log,
			manager: log + `[ $1 = install ] || exit 100; [ -e tried ] || { : >tried; exit 1; }; /bin/ln -s package cloud-init`,
		} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+body), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		boot := func() string {
			cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", strings.ReplaceAll(script, "/etc/cloud/cloud.cfg.d", "."))
			cmd.Dir, cmd.Env = dir, []string{"PATH=" + dir}
			console, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%s: %v: %s", manager, err, console)
			}
			return string(console)
		}
		if console := boot(); !strings.Contains(console, "waiting for the package mirrors") || strings.Contains(console, "s3cret") {
			t.Errorf("%s: the console shows %q, want a retry message and no password", manager, console)
		}
		if console := boot(); console != "" {
			t.Errorf("%s: the second boot shows %q, want nothing", manager, console)
		}
		want := manager + " install [" + proxy + "] [" + proxy + "]\ncloud-init init [] []\ncloud-init modules [] []\ncloud-init modules [] []\n"
		if got, err := os.ReadFile(filepath.Join(dir, "log")); err != nil || !strings.HasSuffix(string(got), want) {
			t.Errorf("%s: got %s, %v, want it to end in %s", manager, got, err, want)
		}
	}
}

// A launch request stored by version 0.2.0 has no Choice.Extra. A retry must send exactly the script of that version.
func TestOlderRequestKeepsItsScript(t *testing.T) {
	script := scriptOf(t, func(r provider.LaunchRequest) { r.Request.Choice.Extra, r.Request.HttpProxy = nil, "http://proxy.test" })
	if got, want := fmt.Sprintf("%x", sha256.Sum256([]byte(script))),
		"9a334bbea07c355b58e796a41d4fa637288e01a34f49920a131ebd45d1af7c74"; got != want {
		t.Errorf("got a script with the hash %s, want %s", got, want)
	}
}
