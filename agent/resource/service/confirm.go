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
	// After a reload, the confirm command is retried every confirmPause, for up to confirmWithin.
	confirmWithin = 15 * time.Second
	confirmPause  = 500 * time.Millisecond
	// unconfirmedDir has a file for each unit whose last reload was not confirmed. It contains the unit's invocation ID at that time
	// and, on a second line, the doubt that calls for a restart. Agents before 0.6.0 did not look for signs, and wrote no doubt.
	unconfirmedDir = conffile.StateDir + "/unconfirmed/"
)

// confirm runs the service's confirm command until it succeeds, which shows that a reload has taken effect, or until confirmWithin has
// passed. pidsBefore are the unit's processes before the reload.
func (s *service) confirm(ctx context.Context, d host.Detail, reloadedAt time.Time, pidsBefore []string) error {
	deadline := time.Now().Add(confirmWithin)
	for {
		// A signal is delivered before the program has acted on it.
		times.Sleep(ctx, confirmPause)
		u, err := s.host.Units.Unit(ctx, s.want.Name)
		if err != nil {
			return err
		}
		newPIDs := slices.DeleteFunc(s.host.Processes(d.Group), func(pid string) bool { return slices.Contains(pidsBefore, pid) })
		r, err := s.host.Commands.Run(ctx, host.Command{
			Path: "sh", Args: []string{"-ec", s.want.Confirm},
			Env: []string{fmt.Sprint("MAINPID=", u.MainPID), "NEW_PIDS=" + strings.Join(newPIDs, " ")},
		})
		if err == nil && r.Exit == 0 {
			return nil
		}
		if err != nil || !u.Runs() || time.Now().After(deadline) {
			result := cmp.Or(err, fmt.Errorf("confirm exited with status %d", r.Exit))
			return s.reloadFailure(s.vitals.ExplainReload(ctx, s.want.Name, d, reloadedAt), string(r.Stdout)+"\n"+string(r.Stderr), result.Error())
		}
	}
}

// reloadFailure builds the error for a reload that did not take effect. It quotes the command's output or, if there is none, the
// journal lines in f.
func (s *service) reloadFailure(f *converge.Failure, output, result string) error {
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
	_, is := doubtAboutReload(ctx, h, unit)
	return is
}

func doubtAboutReload(ctx context.Context, h *host.Host, unit string) (doubt string, unconfirmed bool) {
	note, err := h.ReadFile(unconfirmedDir + unit)
	if err != nil {
		return "", false
	}
	run, doubt, _ := strings.Cut(string(note), "\n")
	if d, err := h.Units.Inspect(ctx, unit); err != nil || d.Invocation != run {
		return "", false
	}
	return doubt, true
}

// unconfirmedReload returns why the unit must be restarted after its last reload, or "". A confirm command that was added meanwhile
// decides instead, after another reload.
func (s *service) unconfirmedReload(ctx context.Context) string {
	if s.want.Confirm != "" || s.fellBack {
		return ""
	}
	if doubt, _ := doubtAboutReload(ctx, s.host, s.want.Name); doubt != "" {
		return "its reload is not confirmed: " + doubt
	}
	return ""
}
