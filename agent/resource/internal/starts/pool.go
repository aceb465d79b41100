package starts

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Pool determines which of a pool's services a change would interrupt.
type Pool struct {
	host     *host.Host
	services []*agentv1.Service
}

// Of returns the services of a desired state.
func Of(s *desired.State, h *host.Host) *Pool { return &Pool{h, s.Pool.GetServices()} }

// Serves reports whether a restart of the unit takes something out of service: timers and paths only start others.
func Serves(unit string) bool { return !slices.Contains([]string{".timer", ".path"}, path.Ext(unit)) }

// Running names what of the pool runs now; it is empty where nothing does. What a pool serves that lists no services is not known,
// so that it counts as running.
func (p *Pool) Running(ctx context.Context) (string, error) {
	if len(p.services) == 0 {
		return "what the machine serves", nil
	}
	units, err := p.running(ctx, func(*agentv1.Service, host.Unit) (bool, error) { return true, nil })
	return names(units), err
}

// names are those of some units, and how many there are more.
func names(units []string) string {
	const most = 3
	if len(units) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(units[:most], ", "), len(units)-most)
	}
	return strings.Join(units, ", ")
}

// Under says what a change does to the machine under the services that run, and why; it is empty where none does.
func (p *Pool) Under(ctx context.Context, what, why string) (string, error) {
	running, err := p.Running(ctx)
	if err != nil || running == "" {
		return "", err
	}
	return what + " under " + running + ": " + why, nil
}

// Watches reports whether a service is restarted for a file.
func (p *Pool) Watches(file string) bool { return len(p.watching(file)) > 0 }

// Restarted names the units that run, and that are restarted when a file gets the content of a hash. Those of which a change has
// begun are left out: it is to end.
func (p *Pool) Restarted(ctx context.Context, file, sum string) ([]string, error) {
	changed, err := p.changed(file, sum)
	if err != nil || len(changed) == 0 {
		return nil, err
	}
	return p.running(ctx, func(want *agentv1.Service, _ host.Unit) (bool, error) { return slices.Contains(changed, want), nil })
}

// With names the files that units are restarted for which a file changes with the content of a hash, be they up or down.
func (p *Pool) With(file, sum string) ([]string, error) {
	changed, err := p.changed(file, sum)
	var files []string
	for _, want := range changed {
		files = append(files, want.RestartOn...)
	}
	return files, err
}

// changed returns the services that were started with another content of a file than that of a hash, where it is not on the disk
// yet, and of which no change has begun.
func (p *Pool) changed(file, sum string) ([]*agentv1.Service, error) {
	now, err := Hash(p.host, []string{file})
	if err != nil || now[file] == sum {
		return nil, err
	}
	record := New(p.host)
	var list []*agentv1.Service
	for _, want := range p.services {
		if !restartedFor(want, file) {
			continue
		}
		differs, err := record.Changed(want.Name, map[string]string{file: sum})
		if err != nil {
			return nil, err
		}
		begun, err := record.Begun(want.Name, want.RestartOn)
		if err != nil {
			return nil, err
		}
		if len(differs) > 0 && !begun {
			list = append(list, want)
		}
	}
	return list, nil
}

// StartedWith names the units that run, and that were started with a file that they are no longer restarted for.
func (p *Pool) StartedWith(ctx context.Context, file string) ([]string, error) {
	known, err := New(p.host).Units()
	if err != nil {
		return nil, err
	}
	return p.running(ctx, func(want *agentv1.Service, _ host.Unit) (bool, error) {
		return want.Running && known[want.Name][file] != "", nil
	})
}

// Begin is called before a file gets the content of a hash, also where that interrupts nothing: a unit that is down may come up
// between two files of one change.
func (p *Pool) Begin(file, sum string) error {
	now, err := Hash(p.host, []string{file})
	if err != nil || now[file] == sum {
		return err
	}
	return New(p.host).recordPendingWrite(p.watching(file), file, sum)
}

// Using names the units that run code from a file, or from below a directory, or that list it in restartOn.
func (p *Pool) Using(ctx context.Context, name string) ([]string, error) {
	return p.running(ctx, func(want *agentv1.Service, u host.Unit) (bool, error) {
		if !want.Running {
			return false, nil
		}
		if restartedFor(want, name) {
			return true, nil
		}
		return uses(p.host, u.MainPID, name)
	})
}

// watching names the units that are restarted for a file.
func (p *Pool) watching(file string) []string {
	var units []string
	for _, want := range p.services {
		if restartedFor(want, file) {
			units = append(units, want.Name)
		}
	}
	return units
}

func restartedFor(want *agentv1.Service, file string) bool {
	return want.Running && slices.Contains(want.RestartOn, file)
}

// running names the services that run and are wanted.
func (p *Pool) running(ctx context.Context, wanted func(*agentv1.Service, host.Unit) (bool, error)) ([]string, error) {
	var units []string
	for _, want := range p.services {
		if !Serves(want.Name) {
			continue
		}
		u, err := p.host.Units.Unit(ctx, want.Name)
		if err != nil {
			return nil, err
		}
		if !u.Runs() {
			continue
		}
		is, err := wanted(want, u)
		if err != nil {
			return nil, err
		}
		if is {
			units = append(units, want.Name)
		}
	}
	return units, nil
}

// Restart says that units are restarted, and why; it is empty where there are none.
func Restart(units []string, why string) string {
	if len(units) == 0 {
		return ""
	}
	return "restart " + names(units) + ": " + why
}
