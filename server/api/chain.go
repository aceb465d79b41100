package api

import (
	"context"
	"errors"
	"log/slog"
	"runtime/debug"

	"buf.build/go/protovalidate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
)

// chain holds the interceptors of every call. In order, they recover from panics, authorise the caller and validate the request.
type chain struct {
	base     *base
	door     *auth.Door
	validate protovalidate.Validator
	logger   *slog.Logger
}

func newChain(b *base) *chain {
	return &chain{base: b, door: b.Door, validate: protovalidate.GlobalValidator, logger: b.Logger}
}

func (c *chain) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (resp any, err error) {
	ctx, done := c.base.Observe(ctx, info.FullMethod)
	defer func() {
		if p := recover(); p != nil {
			resp, err = nil, c.panicError(ctx, info.FullMethod, p)
		}
		done(err)
	}()
	resp, err = c.door.Unary(ctx, req, info, func(ctx context.Context, req any) (any, error) {
		if err := c.check(ctx, req); err != nil {
			return nil, err
		}
		return c.base.conditionally(ctx, info.FullMethod, req, handler)
	})
	if err == nil {
		err = applyQuery(req, resp)
	}
	return resp, c.kinded(ctx, info.FullMethod, err)
}

func (c *chain) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
	ctx, done := c.base.Observe(ss.Context(), info.FullMethod)
	defer func() {
		if p := recover(); p != nil {
			err = c.panicError(ss.Context(), info.FullMethod, p)
		}
		done(err)
	}()
	err = c.door.Stream(srv, observed{ss, ctx}, info, func(srv any, ss grpc.ServerStream) error {
		return handler(srv, &checked{ServerStream: ss, chain: c, method: info.FullMethod})
	})
	return c.kinded(ss.Context(), info.FullMethod, err)
}

// observed is a stream with the context that Observe returned.
type observed struct {
	grpc.ServerStream
	ctx context.Context
}

func (s observed) Context() context.Context { return s.ctx }

// checked is a stream whose requests are validated.
type checked struct {
	grpc.ServerStream
	chain  *chain
	method string
}

func (s *checked) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	// No stream takes conditions, so this only refuses them.
	if _, err := readConditions(s.Context(), s.method, m); err != nil {
		return err
	}
	return s.chain.check(s.Context(), m)
}

// check applies the rules annotated in the .proto files to a request, the objects of manifests within it included.
func (c *chain) check(ctx context.Context, req any) error {
	m, ok := req.(proto.Message)
	if !ok {
		return errs.New(errs.Internal, "cannot validate a %T", req)
	}
	// Manifests first get the same defaults and validation as in the CLI.
	if manifest, ok := req.(interface{ GetObjects() []*provisionrv1.Object }); ok {
		if err := prepare(ctx, manifest.GetObjects()); err != nil {
			return err
		}
	}
	err := c.validate.Validate(m)
	var invalid *protovalidate.ValidationError
	if errors.As(err, &invalid) {
		return errs.New(errs.Invalid, "cannot accept request: %s", violations(invalid))
	}
	if err != nil {
		return errs.New(errs.Internal, "cannot validate request: %w", err)
	}
	return nil
}

// maxViolations bounds how many are named in one error.
const maxViolations = 10

func violations(e *protovalidate.ValidationError) string {
	var text string
	for i, v := range e.Violations {
		if i > 0 {
			text += "; "
		}
		if i == maxViolations {
			return text + "and more"
		}
		if path := protovalidate.FieldPathString(v.Proto.GetField()); path != "" {
			text += path + ": "
		}
		text += v.Proto.GetMessage()
	}
	return text
}

// kinded gives an error a kind. An internal error is logged and its text hidden from the caller.
func (c *chain) kinded(ctx context.Context, method string, err error) error {
	var own *errs.Error
	if err == nil || errors.As(err, &own) {
		return err
	}
	if _, ok := status.FromError(err); ok {
		return errs.FromRPC(err)
	}
	kind := errs.KindOf(err)
	if kind != errs.Internal {
		return errs.New(kind, "cannot finish the call: %w", err)
	}
	c.logger.LogAttrs(ctx, slog.LevelError, "call failed", slog.String("method", method), slog.String("error", err.Error()))
	return errs.New(errs.Internal, "internal error").WithHint("the server's log has the cause")
}

// panicError converts a panic in one call into an error, so that the server keeps running.
func (c *chain) panicError(ctx context.Context, method string, p any) error {
	c.logger.LogAttrs(ctx, slog.LevelError, "call panicked", slog.String("method", method),
		slog.Any("panic", p), slog.String("stack", string(debug.Stack())))
	return errs.New(errs.Internal, "internal error").WithHint("the server's log has the cause")
}
