package service

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/once"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// initializedDir has a progress file for each unit. It contains once.Unfinished until the initialize command succeeds, and
// completedText once the data is complete.
const initializedDir = conffile.StateDir + "/initialized/"

// addStartup returns the resources that precede the service's first start, and orders the service after them.
func (s *service) addStartup(state *desired.State) []converge.Resource {
	if !s.want.Running || s.renderErr != nil {
		return nil
	}
	for i, want := range s.want.WaitFor {
		s.startup = append(s.startup, &dependency{service: s, state: state, want: want, index: i})
	}
	// Data that is created once per pool is created by the first machine, which has no predecessor.
	if want := s.want.Initialize; want != nil && (want.PerMachine || once.Predecessor(state) == nil) {
		s.startup = append(s.startup, &initializer{service: s, want: want, servers: state.Initializations, version: initializerVersion(state, s.want.Name),
			after: s.appendStartup(slices.Clone(s.prerequisites))})
	}
	return s.startup
}

// InitializeAlone runs a unit's initialize command, unless its data exists. It does not involve the servers, because it is for the
// isolated machine of a drill (a test restore), whose services the agent keeps stopped.
func InitializeAlone(ctx context.Context, state *desired.State, h *host.Host, unit string) error {
	services, broken := renderServices(state)
	i := slices.IndexFunc(services, func(s *agentv1.Service) bool { return s.Name == unit && s.Initialize != nil })
	if i < 0 || broken[unit] != nil {
		return broken[unit]
	}
	want := proto.CloneOf(services[i].Initialize)
	want.PerMachine = true
	return (&initializer{service: &service{host: h, want: services[i]}, want: want, version: initializerVersion(state, unit)}).Apply(ctx)
}

// initializerVersion identifies a unit's initialize command by its text before rendering. Its variables may describe the present, such as
// the primary to copy, and a failover must not be refused.
func initializerVersion(state *desired.State, unit string) once.Version {
	i := slices.IndexFunc(state.Pool.Services, func(s *agentv1.Service) bool { return s.Name == unit })
	written := state.Pool.Services[i].Initialize
	return once.Version{Guard: starts.Sum([]byte(written.Creates)), Work: starts.Sum(fmt.Appendf(nil, "%q", written.Command))}
}

// appendStartup appends the names of the startup resources.
func (s *service) appendStartup(names []string) []string {
	for _, r := range s.startup {
		names = append(names, r.Name())
	}
	return names
}

// startupPending reports whether the service is still waiting for a port or for its data.
func (s *service) startupPending(ctx context.Context) bool {
	return slices.ContainsFunc(s.startup, func(r converge.Resource) bool {
		diff, err := r.Check(ctx)
		return err != nil || !diff.Empty()
	})
}

// initializer is the resource that runs a service's initialize command, such as formatting a database, before the service first starts.
// The command runs on every machine (PerMachine) or only on the pool's first machine, and only if the path in Creates has no data. The
// initializer never deletes data.
type initializer struct {
	service *service
	want    *agentv1.Initializer
	version once.Version
	servers desired.Initializations
	after   []string
}

// Name implements converge.Resource.
func (r *initializer) Name() string { return "startup/" + r.service.want.Name + "/initialize" }

// Traits implements converge.Resource.
func (r *initializer) Traits() converge.Traits {
	return converge.Traits{
		After: r.after,
		// A path may look empty only because its file system is waiting to be mounted.
		WaitsForAll: true,
		Baseline: func() error {
			_, err := r.history().Accept(r.version, r.acceptsEdits())
			return err
		},
	}
}

// Check implements converge.Resource.
func (r *initializer) Check(context.Context) (converge.Change, error) {
	switch hasData, note, err := r.inspect(); {
	case err != nil:
		return converge.Change{}, err
	case !hasData:
		return converge.Change{Diff: r.want.Creates + " has no data: " + r.want.Command[0] + " creates it"}, nil
	// The data exists, but Apply has yet to record that.
	case note != r.completedText():
		return converge.Change{Diff: r.want.Creates + " has data, which is kept"}, nil
	}
	if edited, err := r.history().Edited(r.version); err != nil || !edited || r.acceptsEdits() {
		return converge.Change{}, err
	}
	cause := "it was edited after it created the data in " + r.want.Creates
	return converge.Change{Diff: cause, Vet: func(context.Context) error {
		return once.RefuseEdit(r.Name(), cause, "it never runs on data; set onEdit: keep to accept the data as it is, or undo the edit")
	}}, nil
}

// acceptsEdits reports whether data from another version of the command is as desired. Data that is created once for the pool always is,
// because no other machine runs the command.
func (r *initializer) acceptsEdits() bool { return r.want.KeepsResult || !r.want.PerMachine }

func (r *initializer) history() once.History {
	return once.History{Host: r.service.host, Path: r.progressFile().Path + ".versions"}
}

// Apply implements converge.Resource.
func (r *initializer) Apply(ctx context.Context) error {
	switch hasData, note, err := r.inspect(); {
	case err != nil:
		return err
	case hasData && note == once.Unfinished:
		return errs.New(errs.Conflict, "%s failed or was interrupted, and left data in %s: empty that to try again, or remove %s to use the data",
			r.want.Command[0], r.want.Creates, r.progressFile().Path)
	// An earlier attempt succeeded but left this path empty. Do not repeat it, because it may have put its data elsewhere.
	case !hasData && note == once.Misplaced+r.want.Creates:
		return r.misplacedError()
	case !hasData:
		if err := r.create(ctx); err != nil {
			return fmt.Errorf("cannot create the data in %s: %w", r.want.Creates, err)
		}
	}
	if err := r.coordinateWithServers(ctx, true); err != nil {
		return fmt.Errorf("cannot record that %s has data: %w", r.want.Creates, err)
	}
	return r.progressFile().Write(r.completedText())
}

func (r *initializer) create(ctx context.Context) error {
	h := r.service.host
	u, err := h.Units.Unit(ctx, r.service.want.Name)
	if err != nil {
		return err
	}
	if u.Runs() {
		return errs.New(errs.Conflict, "%s is running, so its data may be elsewhere: correct initialize.creates, or stop the service",
			r.service.want.Name)
	}
	if err := r.coordinateWithServers(ctx, false); err != nil {
		return err
	}
	argv := r.want.Command
	if r.want.User != "" {
		argv = append([]string{"runuser", "--user", r.want.User, "--"}, argv...)
	}
	run := func() error {
		_, err := command.Run(ctx, h, host.Command{Path: argv[0], Args: argv[1:], Timeout: r.want.Timeout.AsDuration()})
		return err
	}
	switch hasData, err := r.progressFile().Attempt("", r.want.Creates, run, r.hasData); {
	case err != nil:
		return err
	case !hasData:
		return r.misplacedError()
	}
	return errors.Join(r.history().Done(r.version), r.progressFile().Remove())
}

func (r *initializer) misplacedError() error {
	return errs.New(errs.Invalid, "%s succeeded but left %s empty: correct initialize.creates, or remove %s to try again",
		r.want.Command[0], r.want.Creates, r.progressFile().Path)
}

// coordinateWithServers asks the servers for permission or reports completion, if the data is created once per pool.
func (r *initializer) coordinateWithServers(ctx context.Context, completed bool) error {
	switch {
	case r.want.PerMachine:
		return nil
	case r.servers == nil:
		return errs.New(errs.Unavailable, "no server is reachable")
	}
	return r.servers.Initialize(ctx, &agentv1.InitializeRequest{Service: r.service.want.Name, Epoch: r.want.Epoch, Completed: completed})
}

func (r *initializer) progressFile() once.Note {
	return once.Note{Host: r.service.host, Path: initializedDir + r.service.want.Name}
}

func (r *initializer) hasData() (bool, error) { return once.HasData(r.service.host, r.want.Creates) }

func (r *initializer) completedText() string {
	if r.want.PerMachine {
		return "completed\n"
	}
	return fmt.Sprintf("epoch %d\n", r.want.Epoch)
}

func (r *initializer) inspect() (hasData bool, note string, err error) {
	if note, err = r.progressFile().Read(); err != nil {
		return false, "", err
	}
	hasData, err = r.hasData()
	return hasData, note, err
}
