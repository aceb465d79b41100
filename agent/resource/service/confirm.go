package service

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/vitals"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// confirmWithin is how long after a reload its command is repeated, with pauses of confirmPause.
	confirmWithin = 15 * time.Second
	confirmPause  = 500 * time.Millisecond
	// unconfirmedDir has a file for each unit whose last reload nothing confirmed, with the run in which that was.
	unconfirmedDir = conffile.StateDir + "/unconfirmed/"
)

// confirm returns nil once the unit's command says that a reload has taken effect. The unit had the given processes before it.
func (s *service) confirm(ctx context.Context, d host.Detail, before []string) error {
	deadline := time.Now().Add(confirmWithin)
	for {
		// A signal is delivered before the program has acted on it.
		times.Sleep(ctx, confirmPause)
		u, err := s.host.Units.Unit(ctx, s.want.Name)
		if err != nil {
			return err
		}
		began := slices.DeleteFunc(s.host.Processes(d.Group), func(pid string) bool { return slices.Contains(before, pid) })
		r, err := s.host.Commands.Run(ctx, host.Command{
			Path: "sh", Args: []string{"-ec", s.want.Confirm},
			Env: []string{fmt.Sprint("MAINPID=", u.MainPID), "NEW_PIDS=" + strings.Join(began, " ")},
		})
		switch {
		case err != nil:
			return s.unconfirmedBy(err.Error(), "")
		case r.Exit == 0:
			return nil
		case !u.Runs(), time.Now().After(deadline):
			return s.unconfirmedBy(fmt.Sprintf("confirm exited with status %d", r.Exit), string(r.Stdout)+"\n"+string(r.Stderr))
		}
	}
}

func (s *service) unconfirmedBy(result, output string) error {
	lines := strings.FieldsFunc(strings.ToValidUTF8(output, "?"), func(r rune) bool { return r == '\n' })
	return &converge.Failure{
		Kind:     agentv1.FailureKind_FAILURE_KIND_UNIT,
		Cause:    s.want.Name + " has not taken its new files: " + cmp.Or(vitals.Complaint(lines), result),
		Evidence: append(lines, "(a setting that the program takes only at its start belongs in a file of restartOn)"),
		Next:     "the service is left running; the agent tries the reload again, at least once a minute",
	}
}

// unconfirmed reports whether nothing has confirmed a unit's last reload, and it has not been started since.
func unconfirmed(ctx context.Context, h *host.Host, unit string) bool {
	run, err := h.ReadFile(unconfirmedDir + unit)
	if err != nil {
		return false
	}
	d, err := h.Units.Inspect(ctx, unit)
	return err == nil && d.Invocation == string(run)
}
