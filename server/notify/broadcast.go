package notify

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// each calls send for all targets at once, and returns the results in their order.
func each[R any](targets []Target, send func(Target) R) []R {
	results := make([]R, len(targets))
	var sending sync.WaitGroup
	for i, t := range targets {
		sending.Go(func() { results[i] = send(t) })
	}
	sending.Wait()
	return results
}

// broadcast sends a notice to every target, and returns the errors of those that never accepted it.
func (w *Warner) broadcast(ctx context.Context, key string, n Notice) error {
	return errors.Join(each(w.Targets, func(t Target) error { return w.send(ctx, t, key, n) })...)
}

// TellOfRun sends a message of a workflow run to every target. The events leave the text out: it may quote the run's output, which
// not every user may read.
func (w *Warner) TellOfRun(ctx context.Context, run, text string) error {
	subject, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	if !strings.HasPrefix(subject, "run "+run+" ") {
		subject = "run " + run + ": " + subject
	}
	n := Notice{Workflow: w.Store.Read().Run(run).GetWorkflow(), Run: run, Subject: strings.TrimRight(subject, ": "), Message: text}
	return w.broadcast(ctx, "a message of run "+run, n)
}

// Test sends a test notice to every target, once. A success is recorded, which ends the target's failure; the caller sees the others.
func (w *Warner) Test(ctx context.Context, server, by string) []*provisionrv1.NoticeDelivery {
	n := w.complete(Notice{
		State: "test", Subject: "test notice from server " + server, URL: w.Console + "/",
		Message: "this is a test notice from server " + server + ", requested by " + by + ". Nothing needs to be done.",
	})
	return each(w.Targets, func(t Target) *provisionrv1.NoticeDelivery {
		format, obstacle := t.Describe()
		d := &provisionrv1.NoticeDelivery{Target: t.String(), Format: string(format)}
		if err := attempt(ctx, t, n); err != nil {
			if d.Error = err.Error(); d.Error != obstacle {
				d.Hint = cmp.Or(obstacle, errs.HintOf(err))
			}
			return d
		}
		w.record(ctx, t, n.Subject, n, nil)
		d.Hint = cmp.Or(obstacle, unproven(format))
		return d
	})
}

// unproven says what a target's acceptance leaves open.
func unproven(f Format) string {
	switch f {
	case Teams:
		return "Teams accepts a notice before its workflow runs: look for it in the channel, or in the workflow's run history"
	case SMTP, Sendmail:
		return "the mail is queued: look for it in the inbox, and among spam"
	}
	return ""
}
