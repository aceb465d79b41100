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
			t.Errorf("after %s: spans %q", age, got)
		}
	}
}

func TestBadEndpoint(t *testing.T) {
	for _, endpoint := range []string{"localhost:4318", "grpc://localhost", "http://", "http://ann:password@localhost"} {
		if _, err := New(Config{Endpoint: endpoint}); !errs.Is(err, errs.Invalid) {
			t.Errorf("%s: %v", endpoint, err)
		}
	}
}
