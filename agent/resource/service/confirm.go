package service

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/converge/vitals"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/times"
)

const (
	// confirmWithin is how long after a reload its command is repeated, with pauses of confirmPause.
	confirmWithin = 15 * time.Second
	confirmPause  = 500 * time.Millisecond
	// unconfirmedDir has a file for each unit whose last reload nothing confirmed, with the run in which that was.
	unconfirmedDir = conffile.StateDir + "/unconfirmed/"
)

// confirm returns nil once the unit's command says that a reload has taken effect. The unit had the given processes when it was asked.
func (s *service) confirm(ctx context.Context, d host.Detail, asked time.Time, before []string) error {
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
		if err == nil && r.Exit == 0 {
			return nil
		}
		if err != nil || !u.Runs() || time.Now().After(deadline) {
			result := cmp.Or(err, fmt.Errorf("confirm exited with status %d", r.Exit))
			return s.notTaken(s.vitals.ExplainReload(ctx, s.want.Name, d, asked), string(r.Stdout)+"\n"+string(r.Stderr), result.Error())
		}
	}
}

// notTaken words the failure of a reload by the output of its command or, if that is quiet, by the unit's journal.
func (s *service) notTaken(f *converge.Failure, output, result string) error {
	lines := strings.FieldsFunc(strings.ToValidUTF8(output, "?"), func(r rune) bool { return r == '\n' })
	if len(lines) > 0 {
		f.Evidence = lines
	}
	if len(lines) > 0 || vitals.Complains(f.Evidence) {
		result = vitals.Complaint(f.Evidence)
	}
	f.Cause = s.want.Name + " has not taken its new files: " + result
	f.Evidence = append(vitals.Excerpt(f.Evidence), "(if the files are right but need a restart, name them in restartOn)")
	return f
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
