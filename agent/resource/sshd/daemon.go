package sshd

import (
	"context"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/errs"
)

// daemon says how sshd runs on a machine.
type daemon struct {
	// service is ssh.service or sshd.service; empty if there is none.
	service string
	// socket is the active socket unit, if sshd is socket-activated.
	socket string
	// running says that the service runs; enabled that it, or the socket, is started at boot.
	running, enabled bool
}

// unitNames lists sshd's unit names: ssh on Debian and Ubuntu, and sshd elsewhere and as Debian's alias.
var unitNames = []string{"ssh", "sshd"}

// detect determines how sshd runs from the first unit name that exists.
func detect(unit func(name string) (host.Unit, error)) (daemon, error) {
	for _, name := range unitNames {
		service, err := unit(name + ".service")
		if err != nil {
			return daemon{}, err
		}
		socket, err := unit(name + ".socket")
		if err != nil {
			return daemon{}, err
		}
		d := daemon{running: service.Runs(), enabled: startsAtBoot(service) || startsAtBoot(socket)}
		if service.Load == "loaded" {
			d.service = name + ".service"
		}
		if socket.Load == "loaded" && socket.Active == "active" {
			d.socket = name + ".socket"
		}
		if d.service != "" || d.socket != "" {
			return d, nil
		}
	}
	return daemon{}, nil
}

// startsAtBoot reports whether a unit starts at boot. Linked and runtime-enabled units do not.
func startsAtBoot(u host.Unit) bool {
	return u.File == "enabled" || u.File == "alias" || u.File == "static"
}

func daemonOf(ctx context.Context, h *host.Host) (daemon, error) {
	return detect(func(name string) (host.Unit, error) { return h.Units.Unit(ctx, name) })
}

// problem says what is wrong with how sshd runs, or "".
func (d daemon) problem() string {
	switch {
	case d.service == "" && d.socket == "":
		return "sshd is not installed"
	case d.socket == "" && !d.running:
		return d.service + " is not running"
	case !d.enabled:
		return "sshd is not started at boot"
	}
	return ""
}

// reload makes sshd reread its files. If listen is set, the addresses of its socket have changed too.
func (d daemon) reload(ctx context.Context, h *host.Host, listen bool) error {
	if d.service == "" && d.socket == "" {
		return errs.New(errs.Unavailable, "cannot reload sshd: it is not installed").WithHint("list openssh-server under packages")
	}
	if d.socket != "" && listen {
		if err := h.Units.DaemonReload(ctx); err != nil {
			return err
		}
		// systemd refuses to start a socket whose service runs. Sessions survive, and the next connection starts the service again.
		if d.running {
			if err := h.Units.Stop(ctx, d.service); err != nil {
				return err
			}
		}
		return h.Units.Restart(ctx, d.socket)
	}
	awaitsActivation := d.socket != "" && !d.running
	// An sshd that its socket starts on demand reads the files at that time.
	if d.service == "" || awaitsActivation {
		return nil
	}
	return h.Units.ReloadOrRestart(ctx, d.service)
}

// ensure enables and starts sshd if needed.
func (d daemon) ensure(ctx context.Context, h *host.Host) error {
	if d.service == "" {
		return nil
	}
	if !d.enabled {
		if err := h.Units.Enable(ctx, d.service); err != nil {
			return err
		}
	}
	if d.socket == "" && !d.running {
		return h.Units.Start(ctx, d.service)
	}
	return nil
}

// commands returns the equivalent of reload for a rollback that runs without the agent.
func (d daemon) commands() [][]string {
	switch {
	case d.socket != "" && d.service != "":
		return [][]string{{"systemctl", "daemon-reload"}, {"systemctl", "stop", d.service}, {"systemctl", "restart", d.socket}}
	case d.socket != "":
		return [][]string{{"systemctl", "daemon-reload"}, {"systemctl", "restart", d.socket}}
	case d.service != "":
		return [][]string{{"systemctl", "reload-or-restart", d.service}}
	}
	return nil
}
