package confirm

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
)

const (
	// commandTimeout bounds one command of an undo.
	commandTimeout = 30 * time.Second
	// rejectedFor is the delay before an undone change is retried. interruptedFor applies instead if the change was undone only because the
	// agent or the machine stopped.
	rejectedFor       = time.Hour
	interruptedFor    = 5 * time.Minute
	interruptedReason = "the agent ended before the change was confirmed"
	// maxUndos bounds the attempts at an undo. It is then abandoned, so that it no longer blocks other changes.
	maxUndos = 10
)

// Undo rolls back a change after which the machine was not confirmed to be reachable, and returns it. It returns nil if there is none.
// The watchdog, a systemd timer, calls it in a separate process.
func Undo(ctx context.Context, h *host.Host, why string) (*Pending, error) {
	return undo(ctx, h, why, rejectedFor)
}

// Recover undoes changes that a previous agent process left unconfirmed. Call it before converging.
func Recover(ctx context.Context, h *host.Host) (*Pending, error) {
	return undo(ctx, h, interruptedReason, interruptedFor)
}

func undo(ctx context.Context, h *host.Host, why string, retryAfter time.Duration) (*Pending, error) {
	r := records{h}
	release, err := r.lock()
	if err != nil {
		return nil, fmt.Errorf("cannot undo: %w", err)
	}
	defer release()
	p, err := r.pending()
	if p == nil || err != nil {
		return nil, err
	}
	if v, err := r.readDecisions(); err == nil && p.Fingerprint != "" && v.Confirmed[p.Resource] == p.Fingerprint {
		// The change was confirmed, but the agent stopped before it removed the undo record.
		return nil, h.Remove(undoPath)
	}
	if err := revert(ctx, h, p.Undo); err != nil {
		err = fmt.Errorf("cannot undo the change of %s: %w", p.Resource, err)
		if p.Undos++; p.Undos < maxUndos {
			return p, errors.Join(err, r.write(undoPath, p))
		}
		why += "; " + err.Error()
	}
	return p, r.recordDecision(p, &Rejected{Fingerprint: p.Fingerprint, Why: why, Until: time.Now().Add(retryAfter)})
}

var (
	removalCommand = regexp.MustCompile(`^(ip (route|address|link) del|systemctl stop )`)
	absenceMessage = regexp.MustCompile(`No such process|Address not found|Cannot assign requested address|Cannot find device|not loaded`)
)

// nothingToRemove reports whether a command failed only because the route, address, interface or unit that it removes does not exist.
// That is normal when the change failed halfway, when the machine has rebooted, and when the undo is repeated.
func nothingToRemove(argv []string, stderr string) bool {
	return removalCommand.MatchString(strings.Join(argv, " ")) && absenceMessage.MatchString(stderr)
}

// revert restores files and then runs commands, continuing past failures.
func revert(ctx context.Context, h *host.Host, u converge.Undo) error {
	var failed []error
	for _, f := range u.Files {
		err := restore(h, f)
		if err == nil && !f.Absent {
			err = h.Label(f.Path)
		}
		if err != nil {
			failed = append(failed, fmt.Errorf("cannot restore %s: %w", f.Path, err))
		}
	}
	for _, argv := range u.Commands {
		if len(argv) == 0 {
			continue
		}
		r, err := h.Commands.Run(ctx, host.Command{Path: argv[0], Args: argv[1:], Timeout: commandTimeout})
		if err == nil && r.Exit != 0 && !nothingToRemove(argv, string(r.Stderr)) {
			err = fmt.Errorf("%s: exit %d: %s", strings.Join(argv, " "), r.Exit, strings.TrimSpace(string(r.Stderr)))
		}
		if err != nil {
			failed = append(failed, err)
		}
	}
	return errors.Join(failed...)
}
