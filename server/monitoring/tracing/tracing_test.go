package tracing

import (
	"fmt"
	"slices"
	"testing"
	"time"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// A machine fails after booting for a minute. That becomes a span in the trace of the request that last changed its pool, unless the
// request is older than maxTraceAge.
func TestFailedBootJoinsOnlyARecentTrace(t *testing.T) {
	for age, want := range map[time.Duration][]string{time.Hour: {"machine.booting 1m0s Error"}, 2 * maxTraceAge: nil} {
		now, store, recorder := time.Now(), state.New(), tracetest.NewSpanRecorder()
		tx := store.Begin()
		tx.Put(&provisionrv1.Revision{
			Pool: "web", Generation: 1, At: timestamppb.New(now.Add(-age)),
			Caller: &provisionrv1.Caller{TraceParent: "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"},
		})
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		store.Publish()
		tracer := &Tracer{spans: sdk.NewTracerProvider(sdk.WithSpanProcessor(recorder)).Tracer("test")}
		was := &provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_BOOTING, Since: timestamppb.New(now.Add(-time.Minute))}
		tracer.recordProgress(t.Context(), store.Read(), was, &provisionrv1.Machine{
			Spec:   &provisionrv1.MachineSpec{Pool: "web", PoolGeneration: 1},
			Status: &provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_FAILED, Since: timestamppb.New(now)},
		})
		var got []string
		for _, span := range recorder.Ended() {
			got = append(got, fmt.Sprintf("%s %s %s", span.Name(), span.EndTime().Sub(span.StartTime()), span.Status().Code))
		}
		if !slices.Equal(got, want) {
			t.Errorf("after %s: spans %q, want %q", age, got, want)
		}
	}
}

func TestBadEndpoint(t *testing.T) {
	for _, endpoint := range []string{"localhost:4318", "grpc://localhost", "http://", "http://ann:password@localhost"} {
		if _, err := New(Config{Endpoint: endpoint}); !errs.Is(err, errs.Invalid) {
			t.Errorf("%s: %v, want Invalid", endpoint, err)
		}
	}
}

func TestOnlyWrittenMachinesAreCompared(t *testing.T) {
	store := state.New()
	put := func(ids ...string) *state.Snapshot {
		tx := store.Begin()
		for _, id := range ids {
			tx.Put(&provisionrv1.Machine{Metadata: &provisionrv1.Metadata{Name: id}})
		}
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		store.Publish()
		return store.Read()
	}
	empty, first, second := store.Read(), put("m-1", "m-2", "m-3"), put("m-2")
	if got := slices.Collect(writtenMachines(empty, first)); len(got) != 3 {
		t.Errorf("at first: got %v, want all three", got)
	}
	if got := slices.Collect(writtenMachines(first, second)); len(got) != 1 || got[0] != second.Machine("m-2") {
		t.Errorf("after one write: got %v, want m-2", got)
	}
}
