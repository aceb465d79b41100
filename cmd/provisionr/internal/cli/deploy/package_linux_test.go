package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

const (
	currentPackage  = "../../../../../packaging"
	releasedPackage = "testdata/0.4.0"
)

// systemPath matches the start of each absolute path in a script, so that inRoot can redirect it into the temporary root. In PATH it
// matches only the first entry, which is where the test puts its fake programs.
var systemPath = regexp.MustCompile(`([^\w:])(/(etc|opt|run|usr|var)\b)`)

// packagedHost is a temporary root directory that simulates a host after `cluster upgrade`: its server was installed from the Debian
// package, but its systemd drop-in runs a newer release from /opt.
type packagedHost struct {
	t    *testing.T
	root string
}

// newPackagedHost creates the simulated host. scripts is the directory with the package's removal scripts. The fake systemctl only logs
// its arguments to /run/systemd/system/calls.
func newPackagedHost(t *testing.T, scripts string) packagedHost {
	h := packagedHost{t, t.TempDir()}
	read := func(dir, name string) string {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(data)
	}
	upgraded := new(host).dropInFor(releasesDir + "/release-1/provisionr")
	for path, content := range map[string]string{
		"usr/sbin/systemctl":                                   "#!/bin/sh\necho \"$*\" >> /run/systemd/system/calls\n",
		"usr/sbin/provisionr":                                  "#!/bin/sh\n",
		"run/systemd/system/calls":                             "",
		"var/lib/dpkg/info/provisionr.prerm":                   read(scripts, "preremove"),
		"var/lib/dpkg/info/provisionr.postrm":                  read(scripts, "postremove"),
		"usr/lib/systemd/system/provisionr.service":            read(currentPackage, "provisionr.service"),
		"usr/share/provisionr/root.conf":                       read(currentPackage, "root.conf"),
		"var/lib/provisionr/raft":                              "the log",
		"etc/default/provisionr":                               "PROVISIONR_FLAGS='--local'\n",
		"etc/systemd/system/provisionr.service.d/cluster.conf": upgraded,
	} {
		path = filepath.Join(h.root, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(h.inRoot(content)), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	h.run("ln -s /usr/share/provisionr/root.conf /etc/systemd/system/provisionr.service.d/root.conf")
	return h
}

func (h packagedHost) inRoot(text string) string {
	return systemPath.ReplaceAllString(text, "${1}"+h.root+"${2}")
}

// run runs shell commands, and fails the test if one fails. They may use the functions and path variables ($data, $unit, ...) of
// host.sh, the script that `cluster upgrade` runs on hosts over SSH.
func (h packagedHost) run(commands string) {
	h.t.Helper()
	if out, err := exec.Command("bash", "-c", h.inRoot(hostScript+"\nset -x\n"+commands)).CombinedOutput(); err != nil {
		h.t.Fatalf("%v:\n%s", err, out)
	}
}

// purge simulates `dpkg --purge`.
func (h packagedHost) purge() {
	h.t.Helper()
	h.run(`sh /var/lib/dpkg/info/provisionr.prerm remove
		rm $packaged_unit $packaged_root_dropin
		sh /var/lib/dpkg/info/provisionr.postrm remove
		sh /var/lib/dpkg/info/provisionr.postrm purge`)
}

// Safeguard: After `cluster upgrade`, purging the package neither stops the server nor deletes its data, settings or unit.
func TestPurgeSparesAnUpgradedServer(t *testing.T) {
	for _, scripts := range []string{releasedPackage, currentPackage} {
		h := newPackagedHost(t, scripts)
		// leave_package makes the service independent of the package. Running it twice must be harmless.
		h.run("leave_package; leave_package")
		h.purge()
		// The Raft log, the unit, its drop-in and the settings must remain, and the service must not have been disabled.
		h.run(`test -s $data/raft
			grep ExecStart $unit
			grep User=root $root_dropin
			. /etc/default/provisionr
			test "$PROVISIONR_FLAGS" = --local
			! grep disable /run/systemd/system/calls`)
	}
}

// After a rollback to the package's binary, the package owns the service again, so purging it disables the service and deletes the
// data.
func TestServerThatWentBackBelongsToItsPackage(t *testing.T) {
	for _, scripts := range []string{releasedPackage, currentPackage} {
		h := newPackagedHost(t, scripts)
		// Simulate an upgrade and its rollback, which must restore the package's original files.
		h.run(`leave_package
			put $dropin "ExecStart=/usr/bin/provisionr server"
			return_to_package
			test "$(cat /etc/default/provisionr)" = "PROVISIONR_FLAGS='--local'"
			test -L $root_dropin
			test ! -e $unit`)
		h.purge()
		h.run("test ! -e $data; grep disable /run/systemd/system/calls")
	}
}
