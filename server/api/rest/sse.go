package rest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/grpc-ecosystem/grpc-gateway/v2/utilities"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/api/etag"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
)

const (
	eventStream = "text/event-stream"
	// keepAliveEvery is below the idle timeouts of common proxies.
	keepAliveEvery = 15 * time.Second
)

// watchSSE serves Watch as server-sent events. A watch sends batches of changes, each followed by a bookmark from which it can resume.
// Only bookmarks advance the event ID, so a client that reconnects receives an unfinished batch again.
func watchSSE(local grpc.ClientConnInterface, w http.ResponseWriter, r *http.Request) error {
	req := &provisionrv1.WatchRequest{}
	last, err := readSSERequest(r, req)
	if err != nil {
		return err
	}
	if last != nil {
		req.Incarnation, req.Index = last.Incarnation, last.Index
	}
	stream, err := provisionrv1.NewWatchServiceClient(local).Watch(r.Context(), req)
	if err != nil {
		return err
	}
	inInitialList := req.Index == 0
	return serveSSE(w, stream, func() (string, error) {
		m, err := stream.Recv()
		switch {
		case err != nil:
			return "", err
		case m.GetRelist():
			// With this ID, a browser that reconnects starts again with all objects.
			return sseMessage(&provisionrv1.Version{}, m)
		case inInitialList && m.GetBookmark() == nil:
			// No watch can resume from this ID, so a client that has only a part of the initial list is told to relist.
			return sseMessage(&provisionrv1.Version{Index: math.MaxUint64}, m)
		}
		inInitialList = false
		return sseMessage(m.GetBookmark(), m)
	})
}

// eventsSSE serves WatchEvents as server-sent events.
func eventsSSE(local grpc.ClientConnInterface, maxEvents uint32, w http.ResponseWriter, r *http.Request) error {
	req := &provisionrv1.ListEventsRequest{}
	last, err := readSSERequest(r, req)
	if err != nil {
		return err
	}
	if last.GetIndex() > 0 {
		// Several events can share an index, so that index is read again.
		req.After, req.Limit = last.Index-1, maxEvents
	}
	stream, err := provisionrv1.NewEventServiceClient(local).WatchEvents(r.Context(), req)
	if err != nil {
		return err
	}
	return serveSSE(w, stream, func() (string, error) {
		e, err := stream.Recv()
		if err != nil {
			return "", err
		}
		v := e.GetVersion()
		if alreadySent := v.GetIndex() == last.GetIndex() && v.GetSub() <= last.GetSub(); alreadySent {
			return "", nil
		}
		return sseMessage(e.GetVersion(), e)
	})
}

// readSSERequest fills req from the query, and returns the version in Last-Event-ID, if any.
func readSSERequest(r *http.Request, req proto.Message) (*provisionrv1.Version, error) {
	if err := r.ParseForm(); err != nil {
		return nil, errs.New(errs.Invalid, "cannot read the query: %w", err)
	}
	if err := runtime.PopulateQueryParameters(req, r.Form, &utilities.DoubleArray{}); err != nil {
		return nil, errs.New(errs.Invalid, "cannot read the query: %w", err)
	}
	id := r.Header.Get("Last-Event-ID")
	last := etag.Parse(id)
	if id != "" && last == nil {
		return nil, errs.New(errs.Invalid, "cannot use Last-Event-ID").WithHint("send the last id that the stream gave, such as 1.42.0")
	}
	return last, nil
}

func sseMessage(id *provisionrv1.Version, m proto.Message) (string, error) {
	data, err := protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(m)
	if id == nil {
		return fmt.Sprintf("data: %s\n\n", data), err
	}
	return fmt.Sprintf("id: %s\ndata: %s\n\n", etag.Text(id), data), err
}

// serveSSE writes the events that next returns, and keep-alives between them, until next fails or the client disconnects. It returns an
// error only if the stream was refused before it began.
func serveSSE(w http.ResponseWriter, stream grpc.ClientStream, next func() (string, error)) error {
	if _, err := stream.Header(); err != nil {
		return err
	}
	w.Header().Set("Content-Type", eventStream)
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Accel-Buffering", "no") // For nginx.
	messages := make(chan string)
	go receiveSSE(stream.Context(), next, messages)
	for text, open := "retry: 1000\n\n", true; open; {
		if _, err := io.WriteString(w, text); err != nil || http.NewResponseController(w).Flush() != nil {
			break // The client is gone.
		}
		select {
		case text, open = <-messages:
		case <-time.After(keepAliveEvery):
			text = ": keep-alive\n\n"
		}
	}
	return nil
}

// receiveSSE passes messages on until the stream or the request ends. A failure becomes a last event named problem.
func receiveSSE(ctx context.Context, next func() (string, error), messages chan<- string) {
	defer close(messages)
	var text string
	for err := error(nil); err == nil; {
		if text, err = next(); err != nil && !errors.Is(err, io.EOF) {
			problem, _ := json.Marshal(auth.BodyOf(err)) // Strings and numbers always encode.
			text = fmt.Sprintf("event: problem\ndata: %s\n\n", problem)
		}
		select {
		case messages <- text:
		case <-ctx.Done():
			return
		}
	}
}
