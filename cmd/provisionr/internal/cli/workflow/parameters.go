package workflow

import (
	"context"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// parameterFlags give a run its parameters.
type parameterFlags struct{ values, variables []string }

func (f *parameterFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringArrayVarP(&f.values, "parameter", "p", nil, "set a parameter, e.g. pool=web (repeatable)")
	cmd.Flags().StringArrayVar(&f.variables, "parameter-env", nil,
		"set a parameter from an environment variable, e.g. password=NEW_PASSWORD; if that is not set, the default applies (repeatable)")
}

// fill sets the parameters of a request. On a terminal it asks for the secrets that are required and missing.
func (f *parameterFlags) fill(ctx context.Context, c *session.Client, s render.Streams, req *provisionrv1.RunWorkflowRequest) error {
	req.Parameters = map[string]string{}
	for _, p := range f.values {
		name, value, ok := strings.Cut(p, "=")
		if !ok {
			return errs.New(errs.Invalid, "parameter %q has no value", p).WithHint("write -p NAME=VALUE")
		}
		req.Parameters[name] = value
	}
	// An error is ignored, because starting the run reports it.
	w, _ := c.Workflows.GetWorkflow(ctx, &provisionrv1.GetObjectRequest{Name: req.GetName()})
	var required []string
	for _, p := range w.GetSpec().GetParameters() {
		switch name := p.GetName(); {
		case p.GetType() != "secret":
		case req.Parameters[name] != "":
			return errs.New(errs.Invalid, "cannot take the secret %s from the command line, where other users could see it", name).
				WithHint("use --parameter-env %s=VARIABLE, or leave it out to be asked", name)
		case p.Default == nil:
			required = append(required, name)
		}
	}
	for _, p := range f.variables {
		name, variable, _ := strings.Cut(p, "=")
		if variable == "" {
			return errs.New(errs.Invalid, "parameter %q has no variable", name).WithHint("write --parameter-env NAME=VARIABLE")
		}
		if value, set := os.LookupEnv(variable); set {
			req.Parameters[name] = value
		}
	}
	for _, name := range required {
		if req.Parameters[name] == "" && !req.GetDryRun() && render.IsTerminal(s.In) {
			value, err := session.AskSecret(ctx, s, name)
			if err != nil {
				return err
			}
			req.Parameters[name] = string(value)
		}
	}
	return nil
}
