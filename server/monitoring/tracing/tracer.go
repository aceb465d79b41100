package tracing

import (
	"cmp"
	"context"
	"log/slog"
	"net/url"
	"strings"
	"time"

	"github.com/go-logr/logr"
	"github.com/go-logr/logr/funcr"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/state"
)

// flushTimeout bounds how long an unreachable collector delays a server's exit.
const flushTimeout = 3 * time.Second

// traceParent is the header of W3C Trace Context.
const traceParent = "traceparent"

// Config of a Tracer. All fields are required.
type Config struct {
	// Endpoint is the URL of an OTLP/HTTP collector. Its path defaults to /v1/traces.
	Endpoint        string
	Server, Version string
	Store           *state.Store
	Logger          *slog.Logger
}

// Tracer creates and exports the spans of one server.
type Tracer struct {
	config   Config
	provider *sdk.TracerProvider
	spans    trace.Tracer
}

// New returns a Tracer, which must be closed. It does not contact the collector.
func New(c Config) (*Tracer, error) {
	u, err := url.Parse(c.Endpoint)
	if err != nil || u.Host == "" || u.User != nil || u.Scheme != "http" && u.Scheme != "https" {
		return nil, errs.New(errs.Invalid, "--otlp-endpoint: not an http or https URL without credentials").
			WithHint("for example http://127.0.0.1:4318; put credentials in OTEL_EXPORTER_OTLP_HEADERS")
	}
	u.Path = cmp.Or(strings.TrimSuffix(u.Path, "/"), "/v1/traces")
	otel.SetLogger(withoutValues(c.Logger))
	exporter, err := otlptracehttp.New(context.Background(), otlptracehttp.WithEndpointURL(u.String()))
	if err != nil {
		return nil, errs.New(errs.Invalid, "cannot export traces: %w", err)
	}
	name, _ := resource.Environment().Set().Value("service.name")
	self := resource.NewSchemaless(
		attribute.String("service.name", cmp.Or(name.AsString(), "provisionr")),
		attribute.String("service.instance.id", c.Server),
		attribute.String("service.version", c.Version),
	)
	provider := sdk.NewTracerProvider(sdk.WithBatcher(&loggedExporter{SpanExporter: exporter, log: c.Logger}), sdk.WithResource(self))
	return &Tracer{config: c, provider: provider, spans: provider.Tracer("provisionr")}, nil
}

// withoutValues replaces OpenTelemetry's global logger, which prints a malformed OTEL_EXPORTER_OTLP_HEADERS with the credentials in it.
func withoutValues(log *slog.Logger) logr.Logger {
	warn := func(_, problem string) {
		log.Warn("cannot use a setting for traces; check the OTEL_ variables", "problem", problem)
	}
	return funcr.New(warn, funcr.Options{RenderArgsHook: func([]any) []any { return nil }})
}

// Close exports the remaining spans.
func (t *Tracer) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	if err := t.provider.Shutdown(ctx); err != nil {
		t.config.Logger.Warn("cannot export the last traces", "err", err)
	}
}

// loggedExporter logs the start and the end of each outage of the collector, instead of through OpenTelemetry's global handler.
type loggedExporter struct {
	sdk.SpanExporter
	log     *slog.Logger
	failing bool
}

func (e *loggedExporter) ExportSpans(ctx context.Context, spans []sdk.ReadOnlySpan) error {
	err := e.SpanExporter.ExportSpans(ctx, spans)
	switch {
	case err != nil && !e.failing:
		e.log.Warn("cannot export traces; check that --otlp-endpoint is the collector's HTTP port, not its gRPC port", "err", err)
	case err == nil && e.failing:
		e.log.Info("traces are exported again")
	}
	e.failing = err != nil
	return nil
}

// start begins a span and returns the function that ends it.
func (t *Tracer) start(ctx context.Context, name string, kind trace.SpanKind, attributes ...attribute.KeyValue) (context.Context, func(error)) {
	ctx, span := t.spans.Start(ctx, name, trace.WithSpanKind(kind), trace.WithAttributes(attributes...))
	return ctx, func(err error) {
		if err != nil {
			span.SetStatus(codes.Error, string(errs.KindOf(err)))
		}
		span.End()
	}
}
