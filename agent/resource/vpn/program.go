package vpn

import (
	"context"
	"crypto/sha256"
	"runtime"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	store "github.com/provisionr/provisionr/agent/desired/programs"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/errs"
)

const (
	// program is the name under which the Provisionr servers provide a user-space WireGuard binary. The agent downloads it and runs it
	// as a systemd unit if the kernel has no WireGuard.
	program  = "wireguard"
	unit     = "provisionr-wireguard@" + Link + ".service"
	unitPath = "/etc/systemd/system/provisionr-wireguard@.service"
	// installedPath exists from before the interface is created until it has been removed.
	installedPath = stateDir + "/installed"
)

// unitText runs the program. Its socket directory is private to root, and is preserved because other programs may share it.
const unitText = `# Managed by provisionr-agent.
[Unit]
Description=Userspace WireGuard on %i
After=network-pre.target

[Service]
Type=notify
ExecStart=PROGRAM %i
RuntimeDirectory=wireguard
RuntimeDirectoryMode=0700
RuntimeDirectoryPreserve=yes
Restart=always
RestartSec=1
CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_RAW
ProtectHome=yes
ProtectSystem=full
`

func unitFile(path string) *conffile.File {
	return &conffile.File{Path: unitPath, Content: []byte(strings.ReplaceAll(unitText, "PROGRAM", path))}
}

func (t *tunnel) markInstalled() error {
	if conffile.Exists(t.host, installedPath) {
		return nil
	}
	return conffile.Apply(t.host, &conffile.File{Path: installedPath, Mode: 0o600})
}

// programPath returns the local path of the desired program version, or "" if no server has one.
func programPath(s *desired.State) string {
	sha := s.Machine.GetPrograms()[program+"/"+runtime.GOARCH]
	if len(sha) != sha256.Size {
		return ""
	}
	return store.Path(program, sha)
}

// checkUnit compares the program's unit with what is desired. It neither reads nor fetches the program: Apply does.
func (t *tunnel) checkUnit(ctx context.Context) (string, error) {
	u, err := t.host.Units.Unit(ctx, unit)
	if err != nil {
		return "", err
	}
	if u.Active != "active" {
		return unit + " is " + u.Active + ", wanted active", nil
	}
	if t.path == "" {
		return "", nil
	}
	return conffile.Check(t.host, unitFile(t.path))
}

// ensureProgram updates the program's unit, and starts it if it is not running. A new build takes effect only at the next start,
// because a restart would interrupt the VPN.
func (t *tunnel) ensureProgram(ctx context.Context) error {
	d, err := t.checkUnit(ctx)
	if err != nil || d == "" {
		return err
	}
	if u, err := t.host.Units.Unit(ctx, unit); err == nil && u.Runs() {
		return t.installProgram(ctx)
	}
	return t.startProgram(ctx)
}

// installProgram fetches the program and writes its unit.
func (t *tunnel) installProgram(ctx context.Context) error {
	if t.programs == nil {
		return errs.New(errs.Unsupported, "cannot make interface %s: the kernel has no WireGuard", Link).
			WithHint("install the program %q for this machine's architecture on the servers", program)
	}
	path, err := t.programs.Program(ctx, program)
	if err != nil {
		return err
	}
	if err := conffile.Apply(t.host, unitFile(path)); err != nil {
		return err
	}
	return t.host.Units.DaemonReload(ctx)
}

// startProgram installs the program and runs it. It returns when the interface is there.
func (t *tunnel) startProgram(ctx context.Context) error {
	if err := t.installProgram(ctx); err != nil {
		return err
	}
	if err := t.host.Units.Restart(ctx, unit); err != nil {
		return errs.New(errs.Internal, "cannot run WireGuard in userspace: %w", err).WithHint("it needs /dev/net/tun; see journalctl -u %s", unit)
	}
	return nil
}
