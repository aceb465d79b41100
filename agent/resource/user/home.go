package user

import (
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// homeMode is the mode of a new home directory.
const homeMode = 0o750

// isRealHome reports whether a home directory is real, unlike the placeholders of many system accounts.
func isRealHome(home string) bool {
	return strings.HasPrefix(home, "/") && home != "/" && home != "/nonexistent" && !strings.HasPrefix(home, "/dev/")
}

// home returns the home directory from the manifest, else the current one, else the default.
func (a *account) home() string {
	if a.want.Home != "" {
		return a.want.Home
	}
	if db, err := a.accounts.Load(); err == nil {
		if u, ok := db.User(a.want.Name); ok {
			return u.Home
		}
	}
	return "/home/" + a.want.Name
}

// wantsHome reports whether the home directory must exist. A regular account that the agent created (known.Made) always needs one.
// System and pre-existing accounts need one only if they have SSH keys or the manifest names the directory.
func (a *account) wantsHome(known origin) bool {
	regularAndManaged := known.Made && !a.want.System
	return regularAndManaged || a.want.Home != "" || len(a.want.SshKeys) > 0
}

// makeHome creates a missing home directory. It never changes an existing one.
func (a *account) makeHome(u accounts.User, known origin) error {
	if !a.wantsHome(known) || !isRealHome(u.Home) || conffile.Exists(a.host, u.Home) {
		return nil
	}
	return conffile.ApplyDir(a.host, &conffile.File{Path: u.Home, Mode: homeMode, Owner: &host.Owner{UID: u.UID, GID: u.GID}})
}
