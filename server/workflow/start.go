package workflow

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// maxParameter bounds the value of a parameter, in bytes.
const maxParameter = 4096

// Prepare returns the command that starts a workflow, with its parameters completed and its machines selected. It checks the
// starter's role, the parameters, and that every approval can be passed.
func Prepare(s *state.Snapshot, name string, given map[string]string, starter *provisionrv1.Caller) (*raftlogv1.StartRun, error) {
	w := s.Workflow(name)
	if w == nil {
		return nil, errs.New(errs.NotFound, "cannot find workflow %q", name).WithHint("`provisionr workflow list` shows the installed and the built-in workflows")
	}
	if required := state.RoleOf(w.GetSpec().GetRole()); starter.GetRole() < required {
		return nil, errs.New(errs.Denied, "cannot run workflow %s: it requires the role %s", name, state.RoleName(required))
	}
	parameters, err := completeParameters(s, w.GetSpec().GetParameters(), given)
	if err != nil {
		return nil, errs.New(errs.Invalid, "cannot run workflow %s: %w", name, err).WithHint("%s", listParameters(w))
	}
	run := &provisionrv1.WorkflowRun{Metadata: &provisionrv1.Metadata{Name: name}, Workflow: name, Spec: w.GetSpec(), Parameters: parameters, Starter: starter}
	p := &planner{view: view{snapshot: s}, run: run}
	if err := p.pinMachines(); err != nil {
		return nil, err
	}
	if err := checkApprovers(s, run); err != nil {
		return nil, err
	}
	return &raftlogv1.StartRun{Run: run, Generation: w.GetMetadata().GetGeneration()}, nil
}

// completeParameters validates the given values and adds the defaults of the others.
func completeParameters(s *state.Snapshot, declared []*provisionrv1.WorkflowParameter, given map[string]string) (map[string]string, error) {
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if !slices.ContainsFunc(declared, func(p *provisionrv1.WorkflowParameter) bool { return p.GetName() == name }) {
			return nil, fmt.Errorf("it has no parameter %q", name)
		}
	}
	values := map[string]string{}
	for _, p := range declared {
		value, ok := given[p.GetName()]
		if !ok {
			if p.Default == nil {
				return nil, fmt.Errorf("parameter %s is required", p.GetName())
			}
			value = p.GetDefault()
		}
		if err := checkParameter(s, p, value); err != nil {
			return nil, fmt.Errorf("parameter %s: %w", p.GetName(), err)
		}
		values[p.GetName()] = value
	}
	return values, nil
}

func checkParameter(s *state.Snapshot, p *provisionrv1.WorkflowParameter, value string) error {
	_, notNumber := strconv.ParseFloat(value, 64)
	switch {
	case len(value) > maxParameter:
		return fmt.Errorf("the value is longer than %d bytes", maxParameter)
	case strings.ContainsRune(value, 0):
		return errors.New("the value contains a NUL byte")
	case len(p.GetChoices()) > 0 && !slices.Contains(p.GetChoices(), value):
		return fmt.Errorf("%q is not one of %s", value, strings.Join(p.GetChoices(), ", "))
	case p.GetType() == "number" && notNumber != nil:
		return fmt.Errorf("%q is not a number", value)
	case p.GetType() == "pool" && s.Pool(value) == nil, p.GetType() == "machine" && s.MachineNamed(value) == nil:
		return fmt.Errorf("cannot find %s %q", p.GetType(), value)
	}
	return nil
}

func listParameters(w *provisionrv1.Workflow) string {
	var names []string
	for _, p := range w.GetSpec().GetParameters() {
		name := p.GetName()
		if p.Default == nil {
			name += " (required)"
		}
		names = append(names, name)
	}
	if len(names) == 0 {
		return "it takes no parameters"
	}
	return "its parameters are " + strings.Join(names, ", ")
}
