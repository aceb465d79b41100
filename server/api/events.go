package api

import (
	"context"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/api/call"
	"github.com/provisionr/provisionr/server/api/visible"
	"github.com/provisionr/provisionr/server/state"
)

type eventService struct {
	provisionrv1.UnimplementedEventServiceServer
	*base
}

const (
	defaultEvents = 100
	maxEvents     = 10000
)

func (s *eventService) ListEvents(ctx context.Context, req *provisionrv1.ListEventsRequest) (*provisionrv1.ListEventsResponse, error) {
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	events, err := s.newestEvents(ctx, snapshot, req)
	if err != nil {
		return nil, err
	}
	return &provisionrv1.ListEventsResponse{Events: events, Version: snapshot.Version()}, nil
}

// newestEvents returns the newest matching events, oldest first.
func (s *eventService) newestEvents(
	ctx context.Context, snapshot *state.Snapshot, req *provisionrv1.ListEventsRequest,
) ([]*provisionrv1.Event, error) {
	limit := int(req.Limit)
	switch {
	case limit == 0 && call.Paged(req):
		limit = maxEvents
	case limit == 0:
		limit = defaultEvents
	case limit > maxEvents:
		return nil, errs.New(errs.Invalid, "cannot list events: limit is above %d", maxEvents)
	}
	selector, err := call.SelectorOf(req, &provisionrv1.Event{})
	if err != nil {
		return nil, err
	}
	var events []*provisionrv1.Event
	for e := range snapshot.Events(req.After) {
		// Hidden events must not count towards the limit.
		if matchesPoolAndMachine(e, req) && visible.Event(ctx, snapshot, e) && selector.Matches(s.filter.Redacted(ctx, e)) {
			events = append(events, e)
		}
	}
	return events[max(0, len(events)-limit):], nil
}

func matchesPoolAndMachine(e *provisionrv1.Event, req *provisionrv1.ListEventsRequest) bool {
	poolMatches := req.Pool == "" || e.GetPool() == req.Pool
	machineMatches := req.Machine == "" || e.GetMachine() == req.Machine || e.GetSlot() == req.Machine
	return poolMatches && machineMatches
}

// WatchEvents sends the result of ListEvents and then each new event. It fails after a restore, which replaces the history.
func (s *eventService) WatchEvents(req *provisionrv1.ListEventsRequest, stream grpc.ServerStreamingServer[provisionrv1.Event]) error {
	if call.Paged(req) || req.OrderBy != "" {
		return errs.New(errs.Invalid, "cannot sort or page a watch").WithHint("leave out orderBy, pageSize and pageToken")
	}
	selector, err := call.SelectorOf(req, &provisionrv1.Event{})
	if err != nil {
		return err
	}
	ctx := stream.Context()
	if _, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER); err != nil {
		return err
	}
	release, err := s.acquireWatch(ctx)
	if err != nil {
		return err
	}
	defer release()
	changed := s.State.Watch(state.TableEvents)
	snapshot := s.State.Read()
	first, err := s.newestEvents(ctx, snapshot, req)
	if err != nil {
		return err
	}
	if err := stream.SendHeader(nil); err != nil {
		return err
	}
	for _, e := range first {
		if err := stream.Send(e); err != nil {
			return err
		}
	}
	startVersion := snapshot.Version()
	lastIndex := max(startVersion.GetIndex(), req.After)
	for {
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
		changed = s.State.Watch(state.TableEvents)
		snapshot = s.State.Read()
		if snapshot.Version().GetIncarnation() != startVersion.GetIncarnation() {
			return errs.New(errs.Conflict, "cannot follow events further: the state was restored from a snapshot").
				WithHint("list the events again")
		}
		for e := range snapshot.Events(lastIndex) {
			if matchesPoolAndMachine(e, req) && selector.Matches(s.filter.Redacted(ctx, e)) {
				if err := stream.Send(e); err != nil {
					return err
				}
			}
		}
		lastIndex = max(lastIndex, snapshot.Version().GetIndex())
	}
}
