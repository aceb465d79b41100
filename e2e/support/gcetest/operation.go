package gcetest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/api/compute/v1"
)

// operation is an asynchronous change (https://cloud.google.com/compute/docs/api/how-tos/api-requests-responses): begin is called
// when it becomes RUNNING, finish when it becomes DONE; either may end it with an error.
type operation struct {
	*compute.Operation
	scope         string // zones/ZONE, or global
	project       string
	begin, finish func(now time.Time) *opError
	inserted      time.Time
	runAt, doneAt time.Time
	requestKey    string
}

// opError is the failure of an accepted operation.
type opError struct {
	code    string
	status  int64
	message string
}

const timeFormat = "2006-01-02T15:04:05.000-07:00"

func (s *Server) nextID() uint64 { s.serial++; return s.serial }

// startOperation creates a PENDING operation for a request that has already been validated.
func (s *Server) startOperation(now time.Time, kind, scope, target string, targetID uint64, requestID string) *operation {
	id := s.nextID()
	o := &operation{scope: scope, project: s.project, inserted: now, runAt: now.Add(s.config.Pending),
		doneAt: now.Add(s.config.Pending + s.config.Running), Operation: &compute.Operation{
			Kind: "compute#operation", Id: id, Name: fmt.Sprintf("operation-%d-%08x", now.UnixMilli(), id), OperationType: kind, Status: "PENDING",
			TargetLink: target, TargetId: targetID, InsertTime: now.Format(timeFormat), ClientOperationId: requestID, User: "test@example.com",
		}}
	link := linkBase + "projects/" + s.project + "/" + scope
	if scope != "global" {
		o.Zone = link
	}
	o.SelfLink = link + "/operations/" + o.Name
	s.operations[scope+"/"+o.Name] = o
	s.unfinished = append(s.unfinished, o)
	return o
}

// setProject moves an operation to another project.
func (o *operation) setProject(project string) {
	o.SelfLink = strings.Replace(o.SelfLink, "projects/"+o.project+"/", "projects/"+project+"/", 1)
	o.project = project
}

// advance runs all operation steps that are due, in order.
func (s *Server) advance(now time.Time) {
	for {
		var first *operation
		var at time.Time
		for _, o := range s.unfinished {
			due := o.runAt
			if o.Status == "RUNNING" {
				due = o.doneAt
			}
			if !due.After(now) && (first == nil || due.Before(at)) {
				first, at = o, due
			}
		}
		if first == nil {
			return
		}
		s.step(first, at)
	}
}

func (s *Server) step(o *operation, at time.Time) {
	var failed *opError
	if o.Status == "PENDING" {
		o.Status, o.StartTime, o.Progress = "RUNNING", at.Format(timeFormat), 0
		if o.begin != nil {
			failed = o.begin(at)
		}
		if failed == nil {
			return
		}
	} else if o.finish != nil {
		failed = o.finish(at)
	}
	o.Status, o.EndTime, o.Progress = "DONE", at.Format(timeFormat), 100
	if failed != nil {
		o.HttpErrorStatusCode, o.HttpErrorMessage = failed.status, strings.ReplaceAll(failed.code, "_", " ")
		o.Error = &compute.OperationError{Errors: []*compute.OperationErrorErrors{{Code: failed.code, Message: failed.message}}}
	}
	s.unfinished = slices.DeleteFunc(s.unfinished, func(x *operation) bool { return x == o })
}

func (s *Server) operation(c *call) (any, *apiError) {
	o := s.operations[c.scope()+"/"+c.path["operation"]]
	if o == nil || o.project != c.path["project"] {
		return nil, notFound(linkBase + "projects/" + c.path["project"] + "/" + c.scope() + "/operations/" + c.path["operation"])
	}
	return o.Operation, nil
}

// wait implements operations.wait, which returns when the operation is done or after two minutes.
func (s *Server) wait(ctx context.Context, c *call) (any, *apiError) {
	deadline := c.now.Add(2 * time.Minute)
	for {
		now := time.Now()
		s.mu.Lock()
		s.advance(now)
		o := s.operations[c.scope()+"/"+c.path["operation"]]
		var until time.Time
		if o != nil {
			switch o.Status {
			case "PENDING":
				until = o.runAt
			case "RUNNING":
				until = o.doneAt
			}
		}
		s.mu.Unlock()
		if o == nil {
			return nil, notFound(linkBase + "projects/" + s.project + "/" + c.scope() + "/operations/" + c.path["operation"])
		}
		if !until.After(now) || !deadline.After(now) {
			break
		}
		timer := time.NewTimer(min(until.Sub(now), deadline.Sub(now)))
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return nil, errorf(499, "cancelled", "the client has gone")
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.advance(time.Now())
	answer, failed := s.operation(c)
	if failed != nil {
		return nil, failed
	}
	generic, err := toGenericJSON(answer)
	if err != nil {
		return nil, errorf(500, "backendError", "%v", err)
	}
	return generic, nil
}

// replayedOperation returns the operation of an earlier request with the same requestId, or nil. Reusing an ID for a different request
// is recorded as a violation of the API, because Google requires a unique ID for each request.
func (s *Server) replayedOperation(c *call) (*operation, *apiError) {
	id := c.query.Get("requestId")
	if id == "" {
		return nil, nil
	}
	if !uuid.MatchString(id) || strings.Trim(id, "0-") == "" {
		return nil, invalid("requestId", "'%s'. Must be a valid UUID other than the zero UUID", id)
	}
	o := s.requests[id]
	if o == nil {
		return nil, nil
	}
	if key := c.key(); o.requestKey != key {
		s.violateLocked("%s uses request id %s again for something else", c.method.ID, id)
		return nil, errorf(409, "conflict", "request id %s was used for another request", id)
	}
	return o, nil
}

func (s *Server) recordRequestID(c *call, o *operation) {
	if id := c.query.Get("requestId"); id != "" {
		o.requestKey = c.key()
		s.requests[id] = o
	}
}

func (c *call) key() string { return c.method.ID + " " + c.url + " " + string(c.raw) }

func (c *call) scope() string {
	if zone := c.path["zone"]; zone != "" {
		return "zones/" + zone
	}
	return "global"
}
