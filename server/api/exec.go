package api

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/fold"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	defaultExecTimeout = 60 * time.Second
	maxExecTimeout     = time.Hour
	// execGrace is the extra time that a machine has to report a command's timeout.
	execGrace = 15 * time.Second
)

// selected returns the running machines that match a request's selector or selectors, each once, or an error if there are none.
func (s *machineService) selected(ctx context.Context, selector string, selectors []string) ([]*provisionrv1.Machine, error) {
	if (selector == "") == (len(selectors) == 0) {
		return nil, errs.New(errs.Invalid, "cannot select machines: give either selector or selectors")
	}
	if selector != "" {
		selectors = []string{selector}
	}
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	var machines []*provisionrv1.Machine
	seen := map[*provisionrv1.Machine]bool{}
	for _, one := range slices.Compact(slices.SortedFunc(slices.Values(selectors), fold.Compare)) {
		more, err := selectMachines(snapshot, one)
		if err != nil {
			return nil, err
		}
		for _, m := range more {
			if !seen[m] {
				seen[m], machines = true, append(machines, m)
			}
		}
	}
	if len(machines) == 0 {
		return nil, errs.New(errs.NotFound, "cannot find a running machine in %q", fold.Names(selectors))
	}
	return machines, nil
}

// Exec streams the interleaved output of all machines, labelled by machine. A failure on one machine is a message, not an error of the
// call.
func (s *machineService) Exec(req *provisionrv1.ExecRequest, stream grpc.ServerStreamingServer[provisionrv1.ExecResponse]) error {
	timeout, err := bounded("timeout", req.Timeout, defaultExecTimeout, maxExecTimeout)
	if err != nil {
		return err
	}
	machines, err := s.selected(stream.Context(), req.Selector, req.Selectors)
	if err != nil {
		return err
	}
	if err := stream.SendHeader(nil); err != nil {
		return err
	}
	// Other servers run it on the machine that comes with it, but older ones insist on a selector.
	order := &provisionrv1.ExecRequest{
		Selector: cmp.Or(req.Selector, "several"), Command: req.Command, Stdin: req.Stdin, Timeout: durationpb.New(timeout),
	}
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	out := &sender[provisionrv1.ExecResponse]{stream: stream, fail: cancel}
	fanOut(machines, func(m *provisionrv1.Machine) {
		if ctx.Err() == nil {
			s.execOn(ctx, m, order, timeout+execGrace, out)
		}
	})
	return context.Cause(ctx)
}

// execOn runs the command on one machine and sends what it prints.
func (s *machineService) execOn(ctx context.Context, m *provisionrv1.Machine, req *provisionrv1.ExecRequest, most time.Duration, out *sender[provisionrv1.ExecResponse]) {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	slot := m.GetSpec().GetSlot()
	send := func(r *provisionrv1.ExecResponse) error {
		r.Machine = slot
		return out.send(r)
	}
	err := s.Agents.Exec(ctx, m.GetMetadata().GetName(), slot, req, send)
	if err == nil {
		return
	}
	// The sender handles stream errors.
	_ = send(&provisionrv1.ExecResponse{Event: &provisionrv1.ExecResponse_Error{Error: withHint(err)}})
}

// sender serializes sends on one stream. A failed send means that the client is gone, and cancels the call.
type sender[T any] struct {
	mu     sync.Mutex
	stream grpc.ServerStreamingServer[T]
	fail   context.CancelCauseFunc
}

func (s *sender[T]) send(r *T) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.stream.Send(r)
	if err != nil {
		s.fail(err)
	}
	return err
}

// validTail returns the last bytes of a text, as UTF-8, which a protobuf string must be.
func validTail(s string, most int) string {
	if len(s) > most {
		s = s[len(s)-most:]
		for len(s) > 0 && !utf8.RuneStart(s[0]) {
			s = s[1:]
		}
	}
	return strings.ToValidUTF8(s, "\uFFFD")
}
