package provider

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"
)

// ErrorKind classifies a provider's error by how the caller should react.
type ErrorKind string

// The kinds. Every error that is not an *Error counts as Unknown.
const (
	// NotFound: the named resource does not exist. Terminate never returns it.
	NotFound ErrorKind = "not_found"
	// NoCapacity: the provider has no room for such a machine now. Try again later or elsewhere.
	NoCapacity ErrorKind = "no_capacity"
	// QuotaExceeded: the account's limit is reached. Try again later; an operator may have to raise it.
	QuotaExceeded ErrorKind = "quota_exceeded"
	// RateLimited: too many calls. Try again after Error.After.
	RateLimited ErrorKind = "rate_limited"
	// Unauthorized: the credentials are missing or rejected. An operator has to fix them.
	Unauthorized ErrorKind = "unauthorized"
	// Held: a disk or address of the slot is attached to another existing instance, or the cloud keeps a resource reserved. The call
	// may have taken effect; retry it.
	Held ErrorKind = "held"
	// Invalid: the request can never succeed as it is.
	Invalid ErrorKind = "invalid"
	// Unknown: the call may or may not have taken effect.
	Unknown ErrorKind = "unknown"
)

// errorDomain marks our error details on the wire (google.rpc.ErrorInfo.domain).
const errorDomain = "provider.provisionr"

var codeOf = map[ErrorKind]codes.Code{
	NotFound: codes.NotFound, NoCapacity: codes.ResourceExhausted, QuotaExceeded: codes.ResourceExhausted,
	RateLimited: codes.ResourceExhausted, Unauthorized: codes.PermissionDenied, Invalid: codes.InvalidArgument,
	Held: codes.FailedPrecondition, Unknown: codes.Unavailable,
}

// Error is a provider's error. Message is lower case, without a full stop and without secrets.
type Error struct {
	Kind    ErrorKind
	Message string
	// After is how long to wait before the next call; zero leaves it to the caller.
	After time.Duration
	// Err is the cause, which Message already includes; it may be nil and does not cross RPC.
	Err error
}

// Errorf makes an error of a kind; format may wrap a cause with %w.
func Errorf(kind ErrorKind, format string, args ...any) *Error {
	err := fmt.Errorf(format, args...)
	return &Error{Kind: kind, Message: err.Error(), Err: errors.Unwrap(err)}
}

func (e *Error) Error() string { return e.Message }

func (e *Error) Unwrap() error { return e.Err }

// GRPCStatus converts the error to a gRPC status whose details carry the kind and the retry delay. [FromRPC] converts it back.
func (e *Error) GRPCStatus() *status.Status {
	code, ok := codeOf[e.Kind]
	if !ok {
		code = codes.Unknown
	}
	s := status.New(code, e.Message)
	detailed, err := s.WithDetails(&errdetails.ErrorInfo{Reason: string(e.Kind), Domain: errorDomain})
	if err != nil {
		return s
	}
	if e.After > 0 {
		if withDelay, err := detailed.WithDetails(&errdetails.RetryInfo{RetryDelay: durationpb.New(e.After)}); err == nil {
			detailed = withDelay
		}
	}
	return detailed
}

// KindOf returns the kind of err: Unknown for every error that is not of this package, "" for nil.
func KindOf(err error) ErrorKind {
	var e *Error
	switch {
	case err == nil:
		return ""
	case errors.As(err, &e):
		return e.Kind
	}
	return Unknown
}

// Reclassify changes the kind of err to the given one if it is among from. Other errors, and nil, are returned unchanged.
func Reclassify(err error, to ErrorKind, from ...ErrorKind) error {
	if !slices.Contains(from, KindOf(err)) {
		return err
	}
	return Errorf(to, "%w", err)
}

// Uncertain changes the kind of err to Unknown if the kind would promise the caller that no instance exists. Use it for errors that
// occur after an instance may have been created.
func Uncertain(err error) error {
	return Reclassify(err, Unknown, NotFound, NoCapacity, QuotaExceeded, Invalid)
}

// InvalidIfMissing turns NotFound into Invalid, for a request that refers to a missing resource such as an image or a network.
func InvalidIfMissing(err error) error { return Reclassify(err, Invalid, NotFound) }

// AfterOf returns the retry delay that err carries, or zero.
func AfterOf(err error) time.Duration {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.After
	}
	return 0
}

// FromRPC converts a gRPC error back into an *Error. Errors without a kind, such as a broken connection, become Unknown. Nil stays
// nil, and context errors still match errors.Is.
func FromRPC(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*Error](err); ok {
		return err
	}
	s := status.Convert(err)
	e := &Error{Kind: Unknown, Message: s.Message(), Err: err}
	switch s.Code() {
	case codes.Canceled:
		e.Err = context.Canceled
	case codes.DeadlineExceeded:
		e.Err = context.DeadlineExceeded
	}
	for _, d := range s.Details() {
		switch d := d.(type) {
		case *errdetails.ErrorInfo:
			if _, ok := codeOf[ErrorKind(d.GetReason())]; ok && d.GetDomain() == errorDomain {
				e.Kind = ErrorKind(d.GetReason())
			}
		case *errdetails.RetryInfo:
			e.After = max(0, d.GetRetryDelay().AsDuration())
		}
	}
	return e
}
