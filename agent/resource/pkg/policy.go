package pkg

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

const (
	policyPath = "/usr/sbin/policy-rc.d"
	// policySaved holds the administrator's policy during a transaction.
	policySaved = "/usr/sbin/policy-rc.d.provisionr-saved"
	// ranDir holds a file for each unit that ran and was stopped by the present transaction.
	ranDir = "/run/provisionr-agent/ran"
	// deniedDir has a file for each unit whose start was denied; see daemons. A reboot clears it and starts the units. Denied restarts of
	// stopped units are not recorded.
	deniedDir    = "/run/provisionr-agent/denied"
	policyMarker = "# provisionr-agent: services stay down during a package transaction"
)

// policy is the policy-rc.d script that the agent installs during a package transaction, so that new services do not start before they
// are configured. Debian's maintainer scripts call it with a unit and an action, and exit status 101 denies the action (see
// /usr/share/doc/init-system-helpers/README.policy-rc.d.gz). It denies starting a unit that was not running. A unit that a package
// stops for its upgrade may start again.
//
// If one of several units is denied, deb-systemd-invoke skips them all. The script therefore reads all the units from its parent's or
// grandparent's command line. It records the units that were to be started, and restarts the running units itself.
const policy = `#!/bin/sh
` + policyMarker + `
ran=` + ranDir + `
case "$2" in
*stop*)
	systemctl is-active --quiet "$1" 2>/dev/null && mkdir -p "$ran" && : >"$ran/$1"
	exit 0 ;;
esac
systemctl is-active --quiet "$1" 2>/dev/null && exit 0
[ -e "$ran/$1" ] && exit 0
units() {
	for caller in $PPID $(sed -n 's/^PPid:[^0-9]*//p' "/proc/$PPID/status"); do
		tr '\0' '\n' <"/proc/$caller/cmdline" | sed "1,/^$1\$/d"
	done
}
case "$2" in
start)
	mkdir -p "` + deniedDir + `" && : >"` + deniedDir + `/$1"
	units start | while read -r unit; do : >"` + deniedDir + `/$unit"; done ;;
restart)
	units restart | while read -r unit; do systemctl try-restart "$unit" </dev/null; done ;;
esac
exit 101
`

const maxPolicy = 64 << 10

// policyIsOurs reports whether the policy in place is ours.
func policyIsOurs(h *host.Host) (bool, error) {
	content, err := conffile.ReadOptional(h, policyPath, maxPolicy)
	return strings.Contains(string(content), policyMarker), err
}

// hasStalePolicy reports whether an interrupted transaction left its policy behind.
func hasStalePolicy(h *host.Host) bool {
	mine, err := policyIsOurs(h)
	return mine || (err == nil && conffile.Exists(h, policySaved))
}

// denyServices installs the agent's policy, after cleaning up any interrupted transaction's.
func denyServices(h *host.Host) error {
	if err := allowServices(h); err != nil {
		return err
	}
	if conffile.Exists(h, policyPath) {
		if err := keepPolicy(h); err != nil {
			return err
		}
	}
	if err := conffile.RemoveAll(h, ranDir); err != nil {
		return err
	}
	return conffile.Apply(h, &conffile.File{Path: policyPath, Content: []byte(policy), Mode: 0o755})
}

// allowServices restores the original policy. It is idempotent, even after a crash.
func allowServices(h *host.Host) error {
	mine, err := policyIsOurs(h)
	switch {
	case err != nil:
	// The administrator's policy was set aside. Put it back.
	case conffile.Exists(h, policySaved):
		err = inPolicyDir(h, func(dir *os.Root) error {
			if err := dir.Rename(path.Base(policySaved), path.Base(policyPath)); err != nil {
				return err
			}
			return removeSavedPolicy(dir) // rename does nothing if both names link to the same file
		})
	// The machine had no policy before the agent's.
	case mine:
		err = conffile.Remove(h, policyPath)
	}
	if err != nil {
		return fmt.Errorf("cannot let services start again: %w", err)
	}
	return nil
}

// keepPolicy saves the current policy as a hard link, so that it stays in force until it is replaced.
func keepPolicy(h *host.Host) error {
	return inPolicyDir(h, func(dir *os.Root) error {
		if err := removeSavedPolicy(dir); err != nil {
			return err
		}
		return dir.Link(path.Base(policyPath), path.Base(policySaved))
	})
}

func removeSavedPolicy(dir *os.Root) error {
	if err := dir.Remove(path.Base(policySaved)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func inPolicyDir(h *host.Host, do func(*os.Root) error) error {
	dir, _, err := conffile.Parent(h, policyPath, false)
	if err != nil {
		return err
	}
	defer dir.Close()
	return do(dir)
}
