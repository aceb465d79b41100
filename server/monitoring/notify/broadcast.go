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
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// forEachTarget calls send for all targets at once, and returns the results in their order.
func forEachTarget[R any](targets []Target, send func(Target) R) []R {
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
	return errors.Join(forEachTarget(targets, func(t Target) error { return w.send(ctx, t, key, n) })...)
}

// SendRunMessage sends a message from a workflow run, such as a request for approval, to the notification targets (webhooks and mail
// addresses). Each delivery is recorded as an event, and a target that has already accepted the message with this id is skipped, even
// if an earlier leader sent it. The events omit the text, because it may quote the run's output, which not every user may read.
func (w *Warner) SendRunMessage(ctx context.Context, run, id, text string) error {
	subject, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	if !strings.HasPrefix(subject, "run "+run+" ") {
		subject = "run " + run + ": " + subject
	}
	n := Notice{Workflow: w.Store.Read().Run(run).GetWorkflow(), Run: run, Subject: strings.TrimRight(subject, ": "), Message: text}
	key, pending := fmt.Sprintf("message %08x of run %s", crc32.ChecksumIEEE([]byte(id)), run), slices.Clone(w.Targets)
	for e := range w.Store.Read().Events(0) {
		if target := e.GetNoticeTarget(); e.GetNoticeKey() == key && event.NoticeSent.Is(e) {
			pending = slices.DeleteFunc(pending, func(t Target) bool { return t.String() == target })
		}
	}
	return w.broadcast(ctx, pending, key, n)
}

// Test sends a test notice to every target, without retries. A success is recorded, which clears the target's failing status. Failures
// are only returned to the caller.
func (w *Warner) Test(ctx context.Context, server, by string) []*provisionrv1.NoticeDelivery {
	n := w.complete(Notice{
		State: "test", Subject: "test notice from server " + server, URL: w.Console + "/",
		Message: "this is a test notice from server " + server + ", requested by " + by + ". Nothing needs to be done.",
	})
	return forEachTarget(w.Targets, func(t Target) *provisionrv1.NoticeDelivery {
		format, obstacle := t.Describe()
		d := &provisionrv1.NoticeDelivery{Target: t.String(), Format: string(format)}
		if err := attempt(ctx, t, n); err != nil {
			if d.Error = err.Error(); d.Error != obstacle {
				d.Hint = cmp.Or(obstacle, errs.HintOf(err))
			}
			return d
		}
		w.record(ctx, t, n.Subject, n, nil)
		d.Hint = cmp.Or(obstacle, deliveryCaveat(format))
		return d
	})
}

// deliveryCaveat returns a hint for the formats in which acceptance does not prove delivery.
func deliveryCaveat(f Format) string {
	switch f {
	case Teams:
		return "Teams accepts a notice before its workflow runs: look for it in the channel, or in the workflow's run history"
	case SMTP, Sendmail:
		return "the mail is queued: look for it in the inbox, and among spam"
	}
	return ""
}
