package tracing

import (
	"context"
	"iter"
	"slices"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// followPause is the least time between two comparisons of machines. A shorter phase may count towards the one before.
	followPause = 100 * time.Millisecond
	// maxTraceAge keeps a machine that is replaced weeks later out of the trace of the pool's last change.
	maxTraceAge = 24 * time.Hour
)

// Launch begins the span of a provider's launch call, and returns the function that ends it.
func (t *Tracer) Launch(ctx context.Context, m *provisionrv1.Machine) func(error) {
	ctx, _ = continueTrace(ctx, t.config.Store.Read().Revision(m.GetSpec().GetPool(), m.GetSpec().GetPoolGeneration()))
	_, end := t.start(ctx, "provider.launch", trace.SpanKindClient, machineAttributes(m)...)
	return end
}

// Follow records a span whenever a machine ends a start-up phase or proves a generation. Only the leader should run it.
func (t *Tracer) Follow(ctx context.Context) error {
	before := t.config.Store.Read()
	for {
		changed := t.config.Store.Watch(state.TableMachines)
		now := t.config.Store.Read()
		for m := range writtenMachines(before, now) {
			if was := before.Machine(m.GetMetadata().GetName()); was != m {
				t.recordProgress(ctx, now, was.GetStatus(), m)
			}
		}
		before = now
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
			time.Sleep(followPause)
		}
	}
}

// writtenMachines yields the machines of a snapshot that may differ from those of an earlier one.
func writtenMachines(before, now *state.Snapshot) iter.Seq[*provisionrv1.Machine] {
	writes, known := now.Diff(before.Mark())
	if !known {
		return now.Machines()
	}
	return func(yield func(*provisionrv1.Machine) bool) {
		for _, w := range writes {
			if m, ok := w.Row(now).(*provisionrv1.Machine); ok && !yield(m) {
				return
			}
		}
	}
}

// recordProgress records the spans for a machine's change from the status was: one for a finished start-up phase, and one for a newly
// proven generation.
func (t *Tracer) recordProgress(ctx context.Context, snapshot *state.Snapshot, was *provisionrv1.MachineStatus, m *provisionrv1.Machine) {
	pool, is := m.GetSpec().GetPool(), m.GetStatus()
	record := func(name string, revision *provisionrv1.Revision, from, to time.Time) {
		if ctx, traced := continueTrace(ctx, revision); traced {
			_, span := t.spans.Start(ctx, name, trace.WithTimestamp(from), trace.WithAttributes(machineAttributes(m)...))
			if is.GetPhase() == provisionrv1.Phase_PHASE_FAILED {
				span.SetStatus(codes.Error, "the machine failed")
			}
			span.End(trace.WithTimestamp(to))
		}
	}
	if was != nil && was.Phase != is.GetPhase() && was.Phase < provisionrv1.Phase_PHASE_READY && was.ProvenGeneration == 0 {
		name := "machine." + state.PhaseName(was.Phase)
		record(name, snapshot.Revision(pool, m.GetSpec().GetPoolGeneration()), was.GetSince().AsTime(), is.GetSince().AsTime())
	}
	if is.GetProvenGeneration() > was.GetProvenGeneration() {
		revision := snapshot.Revision(pool, is.GetProvenGeneration())
		from := slices.MaxFunc([]time.Time{revision.GetAt().AsTime(), is.GetLaunchedAt().AsTime()}, time.Time.Compare)
		record("agent.prove", revision, from, is.GetProvenAt().AsTime())
	}
}

// continueTrace returns a context within the trace of the request that created a revision, if there is a recent one.
func continueTrace(ctx context.Context, revision *provisionrv1.Revision) (context.Context, bool) {
	parent := revision.GetCaller().GetTraceParent()
	if parent == "" || time.Since(revision.GetAt().AsTime()) > maxTraceAge {
		return ctx, false
	}
	return propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{traceParent: parent}), true
}

func machineAttributes(m *provisionrv1.Machine) []attribute.KeyValue {
	return []attribute.KeyValue{
		attribute.String("provisionr.pool", m.GetSpec().GetPool()), attribute.String("provisionr.provider", m.GetSpec().GetProvider()),
		attribute.String("provisionr.machine.name", m.GetSpec().GetSlot()), attribute.String("provisionr.machine.id", m.GetMetadata().GetName()),
	}
}
