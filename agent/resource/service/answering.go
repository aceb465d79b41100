package service

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/proc"
	"github.com/provisionr/provisionr/agent/resource/internal/sockets"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// failIfAnswering fails a proven verdict if a service that the pool wants stopped still runs or answers, although its unit is inactive.
// The agent stops nothing that the pool does not list, so the remedy is the user's.
func failIfAnswering(ctx context.Context, p *prove.Round, v prove.Verdict) prove.Verdict {
	if v.State != agentv1.ProofState_PROOF_STATE_PROVEN {
		return v
	}
	l := &remnants{host: p.Host, machine: p.State.Machine.GetName(), listed: p.State.Pool.GetServices()}
	for _, want := range l.listed {
		if want.Running || host.IsTemplate(want.Name) || !strings.HasSuffix(want.Name, ".service") {
			continue
		}
		if found, remedy := l.of(ctx, want); found != "" {
			return prove.Failed(v.Expected, want.Name+" is stopped, but "+found, remedy)
		}
	}
	return v
}

// remnants finds what remains of stopped services. What it cannot read does not count.
type remnants struct {
	host    *host.Host
	machine string
	listed  []*agentv1.Service
}

func (l *remnants) wantedRunning(unit string) bool {
	return slices.ContainsFunc(l.listed, func(s *agentv1.Service) bool { return s.Running && s.Name == unit })
}

// of describes how a stopped service still runs or answers, or returns "".
func (l *remnants) of(ctx context.Context, want *agentv1.Service) (found, remedy string) {
	d, err := l.host.Units.Inspect(ctx, want.Name)
	base := strings.TrimSuffix(want.Name, ".service")
	activators := slices.Concat(d.TriggeredBy, []string{base + ".socket", base + ".timer", base + ".path"})
	// A service that a listed unit activates is meant to run now and then.
	if err != nil || !stopped(d.Unit) || slices.ContainsFunc(activators, l.wantedRunning) {
		return "", ""
	}
	listIt := func(unit string) string {
		return "list " + unit + " under services too: with `state: stopped` to stop it, or without to keep it"
	}
	for _, unit := range activators {
		a, err := l.host.Units.Inspect(ctx, unit)
		startsIt := slices.Contains(a.Triggers, d.ID) && !masked(d.Unit)
		startsInstances := strings.HasSuffix(unit, ".socket") && len(a.Triggers) == 0
		if err == nil && a.Runs() && (startsIt || startsInstances) {
			return unit + " starts it again", listIt(unit)
		}
	}
	for _, unit := range d.Parts {
		if u, err := l.host.Units.Unit(ctx, unit); err == nil && u.MainPID != 0 && !l.wantedRunning(unit) {
			return "its part " + unit + " runs", listIt(unit)
		}
	}
	if pids := l.host.Processes(d.Group); len(pids) > 0 {
		return "it still has the processes " + text.Few(pids), fmt.Sprintf("end them: provisionr exec %s -- systemctl kill %s", l.machine, want.Name)
	}
	program := l.daemonOf(want.Name)
	if program == "" {
		return "", ""
	}
	if l.inetdStarts(program) {
		return "inetd starts " + program, "disable its line in " + inetdConfig + ", or stop inetd"
	}
	switch socket, owner := l.listener(program); {
	case owner.Service != "":
		return fmt.Sprintf("%s listens on %s in %s", program, socket, owner.Service), listIt(owner.Service)
	case owner.Program != "":
		return fmt.Sprintf("%s listens on %s outside any service", program, socket), "end that process; `ss -lntup` on the machine shows it"
	}
	return "", ""
}

// daemonOf returns the program that a packaged unit starts, or "". It reads the package's file, because systemd reports nothing of a
// masked unit. A program counts only if it is named like the unit, since an interpreter or a wrapper also runs other things.
func (l *remnants) daemonOf(unit string) string {
	base := strings.TrimSuffix(unit, ".service")
	for _, dir := range []string{"/usr/lib/systemd/system/", "/lib/systemd/system/"} {
		content, _ := l.host.ReadFile(dir + unit)
		for line := range strings.Lines(string(content)) {
			command, ok := strings.CutPrefix(line, "ExecStart=")
			if words := strings.Fields(strings.TrimLeft(command, "@-:+!")); ok && len(words) > 0 && strings.Contains(path.Base(words[0]), base) {
				return words[0]
			}
		}
	}
	return ""
}

const (
	inetdConfig   = "/etc/inetd.conf"
	maxInetdBytes = 1 << 20
	// maxProcessName is the length to which the kernel cuts the name of a process.
	maxProcessName = 15
)

// inetdStarts reports whether inetd is running and has an entry for a program (inetd.conf(5)).
func (l *remnants) inetdStarts(program string) bool {
	config, _ := conffile.ReadOptional(l.host, inetdConfig, maxInetdBytes)
	enabled := func(line string) bool {
		return !strings.HasPrefix(line, "#") && slices.Contains(strings.Fields(line), program)
	}
	if !slices.ContainsFunc(strings.Split(string(config), "\n"), enabled) {
		return false
	}
	pids, _ := proc.All(l.host)
	return slices.ContainsFunc(pids, func(pid string) bool {
		name, _ := l.host.ReadFile("/proc/" + pid + "/comm")
		return strings.HasSuffix(string(name), "inetd\n")
	})
}

// listener returns an address on which a program listens outside the services that the pool wants running.
func (l *remnants) listener(program string) (string, sockets.Owner) {
	name := path.Base(program)
	all, _ := sockets.Listening(l.host)
	owners := sockets.Owners(l.host, all)
	for _, socket := range all {
		if owner := owners[socket]; owner.Program == name[:min(len(name), maxProcessName)] && !l.wantedRunning(owner.Service) {
			return socket.String(), owner
		}
	}
	return "", sockets.Owner{}
}
