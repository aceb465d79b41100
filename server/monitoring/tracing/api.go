package tracing

import (
	"context"
	"net/http"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/protobuf/proto"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/api"
)

// Instrument modifies an API's configuration so that it creates a span for each call, with child spans for Raft commits and for
// requests to agents. It wraps c.Observe, which must not be nil.
func (t *Tracer) Instrument(c *api.Config) {
	observe := c.Observe
	c.Proposer, c.Agents = tracingProposer{c.Proposer, t}, tracingAgents{c.Agents, t}
	c.RequestContext = func(r *http.Request) context.Context {
		return propagation.TraceContext{}.Extract(r.Context(), propagation.HeaderCarrier(r.Header))
	}
	c.Observe = func(ctx context.Context, method string) (context.Context, func(error)) {
		ctx, end := t.start(ctx, strings.TrimPrefix(method, "/"), trace.SpanKindServer, attribute.String("user.name", auth.CallerOf(ctx).GetName()))
		ctx, done := observe(ctx, method)
		return ctx, func(err error) {
			done(err)
			end(err)
		}
	}
}

type tracingProposer struct {
	api.Proposer
	tracer *Tracer
}

// Do commits a command within a span. The trace context is stored with the command, so that the leader can
// add the resulting launches to the same trace.
func (p tracingProposer) Do(
	ctx context.Context, caller *provisionrv1.Caller, requestID string, cmd *raftlogv1.Command,
) (*provisionrv1.Version, error) {
	ctx, end := p.tracer.start(ctx, "raft.commit", trace.SpanKindInternal)
	span := trace.SpanFromContext(ctx)
	if caller != nil && span.IsRecording() {
		carrier := propagation.MapCarrier{}
		propagation.TraceContext{}.Inject(ctx, carrier)
		caller = proto.CloneOf(caller)
		caller.TraceParent = carrier[traceParent]
	}
	version, err := p.Proposer.Do(ctx, caller, requestID, cmd)
	span.SetAttributes(attribute.Int64("provisionr.log.index", int64(version.GetIndex())))
	end(err)
	return version, err
}

type tracingAgents struct {
	api.Agents
	tracer *Tracer
}

func (a tracingAgents) start(ctx context.Context, name, machineID string) (context.Context, func(error)) {
	return a.tracer.start(ctx, name, trace.SpanKindClient, machineAttributes(a.tracer.config.Store.Read().Machine(machineID))...)
}

func (a tracingAgents) Exec(
	ctx context.Context, machineID, slot string, req *provisionrv1.ExecRequest, send func(*provisionrv1.ExecResponse) error,
) error {
	ctx, end := a.start(ctx, "agent.exec", machineID)
	err := a.Agents.Exec(ctx, machineID, slot, req, send)
	end(err)
	return err
}

func (a tracingAgents) Verify(ctx context.Context, machineID string) error {
	ctx, end := a.start(ctx, "agent.verify", machineID)
	err := a.Agents.Verify(ctx, machineID)
	end(err)
	return err
}

func (a tracingAgents) Ask(ctx context.Context, machineID string, ask *agentv1.Ask) (*agentv1.Answer, error) {
	ctx, end := a.start(ctx, "agent.ask", machineID)
	answer, err := a.Agents.Ask(ctx, machineID, ask)
	end(err)
	return answer, err
}
