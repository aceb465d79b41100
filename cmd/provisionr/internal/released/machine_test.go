//go:build machine

package released

//test:run release

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent"
	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired/cache"
	"github.com/provisionr/provisionr/agent/desired/secrets"
	agenthost "github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

// recordedMachine is the machine of a release's machine.txtar: its files below a temporary root, and its units in a fake systemd.
type recordedMachine struct {
	agenthost.Host
	commands *hosttest.Commands
	units    *hosttest.Units
}

func openMachine(t *testing.T, release string) *recordedMachine {
	t.Helper()
	recording, m := archive(t, filepath.Join(release, "machine.txtar")), &recordedMachine{}
	m.Host, m.commands, m.units = hosttest.New(t)
	// Unlike unpack, tar keeps owners, modes, times and links, which the agent compares.
	tar := exec.Command("tar", "-xz", "--numeric-owner", "-C", m.Root)
	tar.Stdin = base64.NewDecoder(base64.StdEncoding, bytes.NewReader(file(t, recording, "machine.tar.gz")))
	if out, err := tar.CombinedOutput(); err != nil {
		t.Fatalf("tar: %v\n%s", err, out)
	}
	for unit := range strings.SplitSeq(string(file(t, recording, "units")), "\n\n") {
		p := map[string]string{}
		for line := range strings.FieldsSeq(unit) {
			name, value, _ := strings.Cut(line, "=")
			p[name] = value
		}
		m.units.SetDetail(p["Id"], agenthost.Detail{
			ID: p["Id"], Invocation: p["InvocationID"], CanReload: p["CanReload"] == "yes", Result: "success",
			Load: p["LoadState"], Active: p["ActiveState"], Sub: p["SubState"], File: p["UnitFileState"], Oneshot: p["Type"] == "oneshot",
		})
	}
	return m
}

// needKernel lists the kinds of resources that compare a running kernel, which a recording does not have. The booted upgrade tests in
// e2e/servers cover them.
var needKernel = []string{"resolver", "firewall"}

// resources returns the resources of the machine's cached desired state, after the steps with which an agent starts.
func (m *recordedMachine) resources(t *testing.T) (all []converge.Resource) {
	t.Helper()
	s, err := cache.Read(filepath.Join(m.Root, agent.CacheDir), agent.Validate)
	if err != nil || s == nil {
		t.Fatalf("the agent has no desired state: %v", err)
	}
	s.Secrets = secrets.New(&m.Host, nil).For(s)
	for _, kind := range agent.Kinds() {
		if kind.Adopt != nil {
			err = errors.Join(err, kind.Adopt(s, &m.Host))
		}
		if !slices.Contains(needKernel, kind.Name) {
			all = append(all, kind.New(s, &m.Host)...)
		}
	}
	for _, r := range all {
		if baseline := r.Traits().Baseline; baseline != nil {
			err = errors.Join(err, baseline())
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// named returns the resource with a name.
func named(t *testing.T, all []converge.Resource, name string) converge.Resource {
	t.Helper()
	i := slices.IndexFunc(all, func(r converge.Resource) bool { return r.Name() == name })
	if i < 0 {
		t.Fatalf("the machine has no resource %s", name)
	}
	return all[i]
}

// corrections lists what an agent mends after an upgrade, because that of the release did it wrong: the modes of files from a zip that
// has none, and time sources that the pool does not list.
var corrections = map[string][]string{
	"0.1.0": {"download//opt/app", "ntp/clock"},
	"0.2.0": {"download//opt/app"},
}

// Safeguard: A new agent finds nothing to restart on a machine that the agent of any release has set up, and mends only known mistakes.
func TestMachinesNeedNoChange(t *testing.T) {
	for _, release := range releases(t) {
		t.Run(filepath.Base(release), func(t *testing.T) {
			m := openMachine(t, release)
			status, err := os.Stat(filepath.Join(m.Root, agent.RunDir, "status.json"))
			if err != nil {
				t.Fatal(err)
			}
			// The agent notes the time of its upgrade, which must follow the files' change times. Those are from the unpacking.
			m.resources(t)
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(status.ModTime().Add(time.Minute))) // At the time of the recording, no certificate is due for renewal.
				resources := m.resources(t)
				for _, name := range corrections[filepath.Base(release)] {
					if err := named(t, resources, name).Apply(t.Context()); err != nil {
						t.Error(err)
					}
				}
				run, err := converge.Check(t.Context(), resources)
				if err != nil {
					t.Fatal(err)
				}
				for _, o := range run.Outcomes {
					if o.Err != nil || o.Diff != "" {
						t.Errorf("%s differs: %v\n%s\n%s", o.Resource, o.Err, o.Diff, o.Interruptions.String())
					}
				}
			})
			for _, action := range m.units.Log() {
				if action != "daemon-reload" && action != "restart chrony.service" {
					t.Errorf("a correction has disturbed a service: %s", action)
				}
			}
		})
	}
}

// Agents up to 0.2.0 ran dpkg without syncing its database, and kept a copy of that in a journal meanwhile.
//
// Safeguard: A package database that a power cut emptied under an earlier agent is restored from that agent's journal.
func TestPackageJournalsRollBack(t *testing.T) {
	for _, release := range releases(t)[:2] {
		t.Run(filepath.Base(release), func(t *testing.T) {
			m := openMachine(t, release)
			if err := os.Rename(m.Root+"/root/packages-journal.json", m.Root+"/var/lib/provisionr-agent/packages-journal.json"); err != nil {
				t.Fatal(err)
			}
			hosttest.Write(t, m.Host, "/var/lib/dpkg/status", "")
			for _, program := range []string{"apt-get", "apt-mark", "dpkg", "sh"} {
				m.commands.Answer(program, "")
			}
			if err := named(t, m.resources(t), "package/all").Apply(t.Context()); err != nil {
				t.Fatal(err)
			}
			if status, err := m.ReadFile("/var/lib/dpkg/status"); !bytes.Contains(status, []byte("Package: tree\n")) {
				t.Errorf("dpkg's database is not restored: %v", err)
			}
			if !slices.ContainsFunc(m.commands.Lines(), regexp.MustCompile(`^apt-get .*--reinstall .*chrony`).MatchString) {
				t.Errorf("the interrupted package is not installed again: %q", m.commands.Lines())
			}
		})
	}
}

// Safeguard: The agent lists and restores the snapshots that the agent of any release has saved.
func TestRepositoriesRestore(t *testing.T) {
	// The snapshots name /srv/data, so the test runs again with mounts of its own.
	if os.Getenv("PRIVATE_MOUNTS") == "" {
		again := exec.Command("unshare", "--mount", "env", "PRIVATE_MOUNTS=1", os.Args[0], "-test.run=^"+t.Name()+"$")
		if out, err := again.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	for _, release := range releases(t)[3:] { // Pools have backups from 0.4.0 on.
		t.Run(filepath.Base(release), func(t *testing.T) {
			m := openMachine(t, release)
			if err := unix.Mount(filepath.Join(m.Root, "srv"), "/srv", "", unix.MS_BIND, ""); err != nil {
				t.Fatal(err)
			}
			defer unix.Unmount("/srv", unix.MNT_DETACH)
			var out bytes.Buffer
			var list struct{ Snapshots []struct{ ID string } }
			if err := errors.Join(agent.Backup(t.Context(), &m.Host, &out, "list"), json.Unmarshal(out.Bytes(), &list)); err != nil || len(list.Snapshots) != 2 {
				t.Fatalf("want two snapshots: %v\n%s", err, &out)
			}
			for i, want := range []string{"first\n", "second\n"} {
				if err := agent.Backup(t.Context(), &m.Host, t.Output(), "restore", list.Snapshots[i].ID); err != nil {
					t.Fatal(err)
				}
				if got, err := os.ReadFile("/srv/data/note"); string(got) != want {
					t.Errorf("snapshot %d restores %q, want %q: %v", i+1, got, want, err)
				}
			}
		})
	}
}
