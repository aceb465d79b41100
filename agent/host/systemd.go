package host

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
)

// jobTimeout bounds a start, stop or restart. It is above systemd's own DefaultTimeoutStartSec of 90 s
// (systemd-system.conf(5)), so that systemd's reason is seen before ours.
const jobTimeout = 3 * time.Minute

const (
	// busTimeout limits connecting, and reading a unit over the long-lived connection.
	busTimeout = 10 * time.Second
	// directTimeout bounds the second attempt to read a unit.
	directTimeout = time.Minute
)

// Systemd is the real service manager, reached over the system bus or else systemd's private socket. It connects on first use and
// reconnects as needed. It is safe for concurrent use.
type Systemd struct {
	host Host

	mu   sync.Mutex
	conn *dbus.Conn
}

// NewSystemd returns the machine's service manager. It uses h to enable and disable SysV init scripts, which systemd cannot do.
func NewSystemd(h Host) *Systemd { return &Systemd{host: h} }

// Close ends the connection. A later call connects again.
func (s *Systemd) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn != nil {
		s.conn.Close()
		s.conn = nil
	}
}

func (s *Systemd) connect(ctx context.Context) (*dbus.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn != nil && s.conn.Connected() {
		return s.conn, nil
	}
	if s.conn != nil {
		s.conn.Close()
		s.conn = nil
	}
	conn, err := dial(ctx, dbus.NewSystemConnectionContext, busTimeout)
	if err != nil {
		var direct error
		if conn, direct = dial(ctx, dbus.NewSystemdConnectionContext, busTimeout); direct != nil {
			return nil, fmt.Errorf("cannot connect to systemd: %w, and without the bus: %w", err, direct)
		}
	}
	s.conn = conn
	return conn, nil
}

// dial opens a connection that outlives ctx. The library closes a connection when its context ends, which is also the only way to stop
// waiting for a peer that accepts and then says nothing.
func dial(ctx context.Context, open func(context.Context) (*dbus.Conn, error), timeout time.Duration) (*dbus.Conn, error) {
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	timer := time.AfterFunc(timeout, end)
	conn, err := open(life)
	if !timer.Stop() {
		return nil, fmt.Errorf("no answer within %s", timeout)
	}
	return conn, err
}

// Unit returns the state of the named unit. A unit that does not exist has Load "not-found".
func (s *Systemd) Unit(ctx context.Context, name string) (Unit, error) {
	if IsTemplate(name) {
		return s.template(ctx, name)
	}
	u, err := s.unitFromBus(ctx, name)
	if err != nil && ctx.Err() == nil {
		// systemd still answers while the bus hangs or restarts.
		u, err = unitFromSystemd(ctx, name)
	}
	if err != nil {
		return Unit{}, fmt.Errorf("cannot get state of unit %s: %w", name, err)
	}
	u.File = s.fileState(name, u.File)
	return u, nil
}

// template implements Unit for a template, which exists in systemd only as a unit file.
func (s *Systemd) template(ctx context.Context, name string) (Unit, error) {
	conn, err := s.connect(ctx)
	if err != nil {
		return Unit{}, err
	}
	files, err := conn.ListUnitFilesByPatternsContext(ctx, nil, []string{name})
	if err != nil {
		return Unit{}, fmt.Errorf("cannot get file state of unit %s: %w", name, err)
	}
	u := Unit{Load: "not-found", Active: "inactive", Sub: "dead"}
	if len(files) > 0 {
		u.Load, u.File = "loaded", files[0].Type
	}
	return u, nil
}

// fileState maps the state of a unit generated from an init script to enabled or disabled, as systemctl does.
func (s *Systemd) fileState(name, state string) string {
	if script := initScript(name); state == "generated" && s.exists("/etc/init.d/"+script) {
		state = "disabled"
		if s.exists("/etc/rc[2345].d/S??" + script) {
			state = "enabled"
		}
	}
	return state
}

func (s *Systemd) unitFromBus(ctx context.Context, name string) (Unit, error) {
	conn, err := s.connect(ctx)
	if err != nil {
		return Unit{}, err
	}
	limited, cancel := context.WithTimeout(ctx, busTimeout)
	defer cancel()
	u, err := readUnit(limited, conn, name)
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		s.retire(conn)
	}
	return u, err
}

// retire stops using a connection that timed out, because the library blocks regardless of the context once its buffer is full. The
// connection stays open for jobTimeout, since systemd may only be busy and other callers may be waiting for jobs on it.
func (s *Systemd) retire(conn *dbus.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn == conn {
		s.conn = nil
		time.AfterFunc(jobTimeout, conn.Close)
	}
}

// unitFromSystemd uses systemd's private socket. The connection is not kept, because systemd sends it every signal.
func unitFromSystemd(ctx context.Context, name string) (Unit, error) {
	ctx, cancel := context.WithTimeout(ctx, directTimeout)
	defer cancel()
	conn, err := dbus.NewSystemdConnectionContext(ctx)
	if err != nil {
		return Unit{}, err
	}
	defer conn.Close()
	return readUnit(ctx, conn, name)
}

// readUnit asks for single properties (org.freedesktop.systemd1(5)), since a service has hundreds.
func readUnit(ctx context.Context, conn *dbus.Conn, name string) (Unit, error) {
	states, err := conn.ListUnitsByNamesContext(ctx, []string{name})
	if err != nil {
		return Unit{}, err
	}
	if len(states) != 1 {
		return Unit{}, fmt.Errorf("systemd answered %d units", len(states))
	}
	u := Unit{Load: states[0].LoadState, Active: states[0].ActiveState, Sub: states[0].SubState}
	if u.Load == "not-found" {
		return u, nil
	}
	wanted := [][2]string{{"Unit", "UnitFileState"}}
	if strings.HasSuffix(name, ".service") {
		wanted = append(wanted, [][2]string{{"Service", "MainPID"}, {"Service", "Type"}, {"Service", "RemainAfterExit"}}...)
	}
	p := unitProperties{}
	for _, w := range wanted {
		got, err := conn.GetUnitTypePropertyContext(ctx, name, w[0], w[1])
		if err != nil {
			return Unit{}, err
		}
		p[got.Name] = got.Value.Value()
	}
	u.File, u.Oneshot, u.Remains = p.text("UnitFileState"), p["Type"] == "oneshot", p["RemainAfterExit"] == true
	if pid, _ := p["MainPID"].(uint32); u.Active == "active" {
		u.MainPID = int(pid)
	}
	return u, nil
}

// Start starts a unit and waits for systemd's job to finish.
func (s *Systemd) Start(ctx context.Context, name string) error {
	return s.job(ctx, "start", name, (*dbus.Conn).StartUnitContext)
}

// Stop stops a unit and waits for systemd's job to finish.
func (s *Systemd) Stop(ctx context.Context, name string) error {
	return s.job(ctx, "stop", name, (*dbus.Conn).StopUnitContext)
}

// StopAlone stops a unit without stopping the units that require it or are part of it.
func (s *Systemd) StopAlone(ctx context.Context, name string) error {
	return s.job(ctx, "stop", name, func(conn *dbus.Conn, ctx context.Context, name, _ string, done chan<- string) (int, error) {
		return conn.StopUnitContext(ctx, name, "ignore-dependencies", done)
	})
}

// Restart resets a unit's start rate limit and restarts it.
func (s *Systemd) Restart(ctx context.Context, name string) error {
	s.ResetFailed(ctx, name)
	return s.job(ctx, "restart", name, (*dbus.Conn).RestartUnitContext)
}

// ResetFailed clears a unit's failed state and start rate limit. It ignores errors.
func (s *Systemd) ResetFailed(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, busTimeout)
	defer cancel()
	if conn, err := s.connect(ctx); err == nil {
		_ = conn.ResetFailedUnitContext(ctx, name) // fails for a unit that is not loaded, which has no limit to lift
	}
}

// Reload makes a unit reload its configuration. It never restarts the unit.
func (s *Systemd) Reload(ctx context.Context, name string) error {
	return s.job(ctx, "reload", name, (*dbus.Conn).ReloadUnitContext)
}

// ReloadOrRestart reloads a unit, or restarts it if it cannot reload.
func (s *Systemd) ReloadOrRestart(ctx context.Context, name string) error {
	return s.job(ctx, "reload or restart", name, (*dbus.Conn).ReloadOrRestartUnitContext)
}

type jobFunc func(c *dbus.Conn, ctx context.Context, name, mode string, done chan<- string) (int, error)

func (s *Systemd) job(ctx context.Context, verb, name string, f jobFunc) error {
	conn, err := s.connect(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, jobTimeout, fmt.Errorf("job not done within %s", jobTimeout))
	defer cancel()
	done := make(chan string, 1)
	if _, err := f(conn, ctx, name, "replace", done); err != nil {
		return fmt.Errorf("cannot %s unit %s: %w", verb, name, err)
	}
	select {
	case result := <-done:
		if result != "done" {
			return fmt.Errorf("cannot %s unit %s: systemd says %s; see journalctl -u %s", verb, name, result, name)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("cannot %s unit %s: %w", verb, name, context.Cause(ctx))
	}
}

// Enable makes a unit or SysV init script start at boot.
func (s *Systemd) Enable(ctx context.Context, name string) error {
	return s.changeUnitFile(ctx, "enable", name, func(conn *dbus.Conn) error {
		if s.isInitScript(ctx, conn, name) {
			return s.host.run(ctx, sysvInstall, "enable", initScript(name))
		}
		_, _, err := conn.EnableUnitFilesContext(ctx, []string{name}, false, false)
		return err
	})
}

// Disable keeps a unit or SysV init script from starting at boot.
func (s *Systemd) Disable(ctx context.Context, name string) error {
	return s.changeUnitFile(ctx, "disable", name, func(conn *dbus.Conn) error {
		if s.isInitScript(ctx, conn, name) {
			return s.host.run(ctx, sysvInstall, "disable", initScript(name))
		}
		_, err := conn.DisableUnitFilesContext(ctx, []string{name}, false)
		return err
	})
}

// Mask prevents a unit from being started.
func (s *Systemd) Mask(ctx context.Context, name string) error {
	return s.changeUnitFile(ctx, "mask", name, func(conn *dbus.Conn) error {
		_, err := conn.MaskUnitFilesContext(ctx, []string{name}, false, false)
		return err
	})
}

// Unmask removes both the persistent and the runtime mask of a unit.
func (s *Systemd) Unmask(ctx context.Context, name string) error {
	return s.changeUnitFile(ctx, "unmask", name, func(conn *dbus.Conn) error {
		_, persistent := conn.UnmaskUnitFilesContext(ctx, []string{name}, false)
		_, untilBoot := conn.UnmaskUnitFilesContext(ctx, []string{name}, true)
		return cmp.Or(persistent, untilBoot)
	})
}

// changeUnitFile calls change and then reloads the unit files.
func (s *Systemd) changeUnitFile(ctx context.Context, verb, name string, change func(*dbus.Conn) error) error {
	conn, err := s.connect(ctx)
	if err != nil {
		return err
	}
	if err := change(conn); err != nil {
		return fmt.Errorf("cannot %s unit %s: %w", verb, name, err)
	}
	return s.DaemonReload(ctx)
}

// DaemonReload makes systemd read the unit files again.
func (s *Systemd) DaemonReload(ctx context.Context) error {
	conn, err := s.connect(ctx)
	if err != nil {
		return err
	}
	if err := conn.ReloadContext(ctx); err != nil {
		return fmt.Errorf("cannot reload the unit files: %w", err)
	}
	return nil
}

// sysvInstall is the program with which systemctl enables and disables init scripts.
const sysvInstall = "/lib/systemd/systemd-sysv-install"

// isInitScript reports whether systemd-sysv-generator(8) made the unit.
func (s *Systemd) isInitScript(ctx context.Context, conn *dbus.Conn, name string) bool {
	file, err := conn.GetUnitPropertyContext(ctx, name, "UnitFileState")
	return err == nil && file.Value.Value() == "generated" && s.exists("/etc/init.d/"+initScript(name))
}

// exists reports whether anything matches a pattern of filepath.Match below the root.
func (s *Systemd) exists(pattern string) bool {
	found, err := filepath.Glob(filepath.Join(s.host.Root, pattern))
	return err == nil && len(found) > 0
}

func initScript(unit string) string { return strings.TrimSuffix(unit, ".service") }
