//go:build machine

package pkg

import (
	"bytes"
	"context"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

// hookedCommands calls a function before each command.
type hookedCommands struct {
	host.Commands
	before func(host.Command)
}

func (w hookedCommands) Run(ctx context.Context, c host.Command) (host.Result, error) {
	w.before(c)
	return w.Commands.Run(ctx, c)
}

// TestPowerCut shows that damage from a power cut in the first transaction is repaired: files emptied or filled with
// zeros, a configuration file lost, and a package that dpkg had only unpacked.
// Safeguard: Packages that a power cut damaged during the first boot are installed again.
func TestPowerCut(t *testing.T) {
	h, s := newDebianHost(t), tenPackages()
	hosttest.Write(t, *h, cloudinit.FirstBootPath, "")
	var note []byte
	commands := h.Commands
	h.Commands = hookedCommands{commands, func(host.Command) { note, _ = os.ReadFile(h.Root + unsyncedPath) }}
	apply(t, h, s)
	h.Commands = commands
	want := packageState(t, h)

	run(t, "chroot", h.Root, "dpkg", "--unpack", archivesDir+"/"+firstDeb(t, h, "tree"))
	run(t, "rm", h.Root+cloudinit.FirstBootPath)
	overwrite(t, h, "/usr/bin/tree", nil)
	overwrite(t, h, "/usr/bin/jq", make([]byte, 1000))
	overwrite(t, h, "/etc/init.d/rsync", nil)
	overwrite(t, h, "/usr/share/doc/libonig5/copyright", nil) // of a dependency
	overwrite(t, h, unsyncedPath, bytes.Replace(note, []byte(`"boot":"`), []byte(`"boot":"another`), 1))
	apply(t, h, s)
	if diff := cmp.Diff(want, packageState(t, h)); diff != "" {
		t.Errorf("-before +after: %s", diff)
	}
}

// TestTornDatabase corrupts dpkg's database as a power cut could under an older agent, whose first transaction used no fsync. The next
// run must restore the same packages, marks and files. It uses the real dpkg and apt-get.
func TestTornDatabase(t *testing.T) {
	const statesPath = "/var/lib/apt/extended_states"
	first, s := newDebianHost(t), tenPackages()
	status, marks := read(t, first, statusPath), read(t, first, statesPath)
	var added []string
	for line := range strings.Lines(run(t, "chroot", append([]string{first.Root, "apt-get", "-s", "--no-install-recommends", "install"},
		smallPackages...)...)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == "Inst" {
			added = append(added, f[1])
		}
	}
	interrupted := earlierJournal(t, first, smallPackages, added)
	apply(t, first, s)
	want := packageState(t, first)

	for name, tear := range map[string]func(t *testing.T, h *host.Host){
		"status emptied": func(t *testing.T, h *host.Host) { overwrite(t, h, statusPath, nil) },
		"status cut": func(t *testing.T, h *host.Host) {
			content := read(t, h, statusPath)
			overwrite(t, h, statusPath, content[:len(content)/2/4096*4096])
		},
		"status older than the files": func(t *testing.T, h *host.Host) { overwrite(t, h, statusPath, status) },
		"files of packages torn": func(t *testing.T, h *host.Host) {
			overwrite(t, h, infoDir+"/jq.list", nil)
			overwrite(t, h, infoDir+"/libonig5:amd64.list", []byte("/.\n/usr/li"))
			overwrite(t, h, infoDir+"/rsync.postinst", make([]byte, 100))
			overwrite(t, h, triggersDir+"/File", nil)
		},
		"an update of the status zeroed": func(t *testing.T, h *host.Host) { overwrite(t, h, updatesPath+"/0000", make([]byte, 300)) },
		"nothing but a file":             func(t *testing.T, h *host.Host) { overwrite(t, h, "/usr/bin/jq", nil) },
	} {
		// Each case installs ten packages, so -short runs only the case with the most damage.
		if testing.Short() && name != "files of packages torn" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			h := cloneHost(t, first)
			tear(t, h)
			overwrite(t, h, "/etc/init.d/rsync", nil)
			overwrite(t, h, "/usr/bin/htop", make([]byte, 1000))
			hosttest.Write(t, *h, unsyncedPath, string(interrupted))
			overwrite(t, h, statesPath, marks)
			apply(t, h, s)
			if diff := cmp.Diff(want, packageState(t, h)); diff != "" {
				t.Errorf("-before +after: %s", diff)
			}
			if len(read(t, h, "/etc/init.d/rsync")) == 0 {
				t.Error("the configuration file stayed empty")
			}
		})
	}
}

func overwrite(t *testing.T, h *host.Host, name string, content []byte) {
	t.Helper()
	if err := os.WriteFile(h.Root+name, content, 0o644); err != nil {
		t.Fatal(err)
	}
}

// packageState returns the output of dpkg's and apt's listing and verification commands.
func packageState(t *testing.T, h *host.Host) []string {
	t.Helper()
	var all []string
	for _, command := range [][]string{
		{"dpkg-query", "-W", "-f", "${Package} ${Version} ${Status}\n"}, {"apt-mark", "showauto"}, {"dpkg", "-V"}, {"dpkg", "--audit"}, {"apt-get", "check"},
		{"cat", triggersDir + "/File"},
	} {
		all = append(all, strings.Split(run(t, "chroot", append([]string{h.Root}, command...)...), "\n")...)
	}
	return all
}
