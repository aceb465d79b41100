package ospolicy

import (
	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// lockPath sorts after the numbered files with which an image turns unattended upgrades on.
const lockPath = "/etc/apt/apt.conf.d/zz-provisionr-package-lock"

// lockedUpgrades is the resource that stops apt's daily timer from upgrading packages while the pool has a package lock, which pins its
// package versions.
type lockedUpgrades struct{ upgrades }

func newLockedUpgrades(s *desired.State, h *host.Host) []converge.Resource {
	locked := s.Pool.GetPackageLock() != nil
	if !locked && !conffile.Exists(h, lockPath) {
		return nil
	}
	file := conffile.File{Path: lockPath, Absent: !locked, Content: []byte(header + "APT::Periodic::Unattended-Upgrade \"0\";\n")}
	return []converge.Resource{&lockedUpgrades{upgrades{host: h, file: file, managedHeader: header}}}
}

// Name implements converge.Resource.
func (*lockedUpgrades) Name() string { return "ospolicy/package-lock" }

// Traits implements converge.Resource. The file needs no package, and must not wait until the locked packages are installed.
func (l *lockedUpgrades) Traits() converge.Traits {
	return converge.Traits{Triggers: l.triggers()}
}
