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

// systemPath matches the start of the absolute paths in the scripts. In PATH it matches only the first entry, which gets the fake programs.
var systemPath = regexp.MustCompile(`([^\w:])(/(etc|opt|run|usr|var)\b)`)

// packagedHost is a temporary root with a server that was set up from a package, and whose drop-in names a newer release.
type packagedHost struct {
	t    *testing.T
	root string
}

func newPackagedHost(t *testing.T, scripts string) packagedHost {
	h := packagedHost{t, t.TempDir()}
	read := func(dir, name string) string {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(data)
	}
	upgraded := new(host).dropInFor(service{program: releasesDir + "/release-1/provisionr"})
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

// run runs commands with the steps and variables of host.sh, and fails the test if one of them fails.
func (h packagedHost) run(commands string) {
	h.t.Helper()
	if out, err := exec.Command("bash", "-c", h.inRoot(steps+"\nset -x\n"+commands)).CombinedOutput(); err != nil {
		h.t.Fatalf("%v:\n%s", err, out)
	}
}

// purge takes the steps of dpkg --purge.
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
		h.run("leave_package; leave_package")
		h.purge()
		h.run(`test -s $data/raft
			grep ExecStart $unit
			grep User=root $root_dropin
			. /etc/default/provisionr
			test "$PROVISIONR_FLAGS" = --local
			! grep disable /run/systemd/system/calls`)
	}
}

func TestServerThatWentBackBelongsToItsPackage(t *testing.T) {
	for _, scripts := range []string{releasedPackage, currentPackage} {
		h := newPackagedHost(t, scripts)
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
