package notify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"sync"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/delivery"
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

// broadcast sends a notice to some targets, and returns the errors of those that never accepted it.
func (w *Warner) broadcast(ctx context.Context, targets []Target, key string, n Notice) error {
	return errors.Join(each(targets, func(t Target) error { return w.send(ctx, t, key, n) })...)
}

// TellOfRun sends a message of a workflow run to every target that has not accepted one with that id, from any leader. The events leave
// the text out: it may quote the run's output, which not every user may read.
func (w *Warner) TellOfRun(ctx context.Context, run, id, text string) error {
	subject, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	if !strings.HasPrefix(subject, "run "+run+" ") {
		subject = "run " + run + ": " + subject
	}
	n := Notice{Workflow: w.Store.Read().Run(run).GetWorkflow(), Run: run, Subject: strings.TrimRight(subject, ": "), Message: text}
	key, untold := fmt.Sprintf("message %08x of run %s", crc32.ChecksumIEEE([]byte(id)), run), slices.Clone(w.Targets)
	for e := range w.Store.Read().Events(0) {
		if target, k := delivery.Recorded(e); k == key && e.GetReason() == delivery.Sent {
			untold = slices.DeleteFunc(untold, func(t Target) bool { return t.String() == target })
		}
	}
	return w.broadcast(ctx, untold, key, n)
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
