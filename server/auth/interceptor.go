package auth

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
)

// recheckEvery is how long a stream may run on a credential before it is checked again.
const recheckEvery = 5 * time.Second

// Unary authorises and audits calls of one request and one answer.
func (d *Door) Unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if err := d.enter(ctx, info.FullMethod, req); err != nil {
		return nil, err
	}
	resp, err := handler(ctx, req)
	d.auditResult(ctx, info.FullMethod, req, resp, err)
	return resp, err
}

// Stream authorises and audits streams. A stream whose caller loses the right to it ends.
func (d *Door) Stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if err := d.enter(ss.Context(), info.FullMethod, nil); err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(ss.Context())
	defer end(nil)
	g := &guarded{ServerStream: ss, ctx: ctx, door: d, method: info.FullMethod, checked: d.config.Now()}
	if d.config.Changed != nil && FromContext(ctx) != nil {
		go g.endWhenRevoked(end)
	}
	err := handler(srv, g)
	if lost := context.Cause(ctx); lost != nil && ss.Context().Err() == nil {
		err = lost
	}
	d.auditResult(ss.Context(), info.FullMethod, g.request, nil, err)
	return err
}

func (d *Door) enter(ctx context.Context, method string, req any) error {
	if d.public[method] {
		return nil
	}
	err := d.authorise(CallerOf(ctx), method)
	if err != nil {
		d.auditRefusal(ctx, method, req, err)
	}
	return err
}

// guarded is a stream that checks the caller again now and then.
type guarded struct {
	grpc.ServerStream
	// ctx ends when the caller loses the right to the stream.
	ctx    context.Context
	door   *Door
	method string
	// request is the first message that the caller sent.
	request any

	mu      sync.Mutex
	checked time.Time
}

func (g *guarded) Context() context.Context { return g.ctx }

// endWhenRevoked ends the stream as soon as its caller loses the right to it.
func (g *guarded) endWhenRevoked(end context.CancelCauseFunc) {
	for {
		changed := g.door.config.Changed()
		if err := g.check(); err != nil {
			end(err)
			return
		}
		select {
		case <-g.ctx.Done():
			return
		case <-changed:
		}
	}
}

func (g *guarded) SendMsg(m any) error {
	if err := g.recheck(); err != nil {
		return err
	}
	return g.ServerStream.SendMsg(m)
}

func (g *guarded) RecvMsg(m any) error {
	if err := g.recheck(); err != nil {
		return err
	}
	err := g.ServerStream.RecvMsg(m)
	if err == nil && g.request == nil && g.door.audited(g.method) {
		// A stream may run for an hour, and the server may crash before its end is recorded.
		g.request = m
		g.door.record(g.ctx, g.method, targetOf(m), "started")
	}
	return err
}

func (g *guarded) recheck() error {
	g.mu.Lock()
	now := g.door.config.Now()
	due := now.Sub(g.checked) >= recheckEvery
	if due {
		g.checked = now
	}
	g.mu.Unlock()
	if !due {
		return nil
	}
	return g.check()
}

// check authenticates and authorises the caller again.
func (g *guarded) check() error {
	session := FromContext(g.ctx)
	if session == nil {
		return nil // A public method: enter let it in.
	}
	caller, err := session.check()
	if err == nil {
		err = g.door.authorise(caller, g.method)
	}
	return err
}
