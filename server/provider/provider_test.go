package provider_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/provisionr/provisionr/server/provider"
)

func TestErrorCrossesRPC(t *testing.T) {
	for _, kind := range []provider.ErrorKind{
		provider.NotFound, provider.NoCapacity, provider.QuotaExceeded, provider.RateLimited, provider.Unauthorized,
		provider.Invalid, provider.Unknown,
	} {
		sent := provider.Errorf(kind, "cannot launch: %w", io.ErrUnexpectedEOF)
		sent.After = 3 * time.Second
		got := provider.FromRPC(status.ErrorProto(sent.GRPCStatus().Proto()))
		if provider.KindOf(got) != kind || got.Error() != sent.Error() || provider.AfterOf(got) != sent.After {
			t.Errorf("%s came back as %s %q after %s", kind, provider.KindOf(got), got, provider.AfterOf(got))
		}
	}
}

func TestForeignErrorIsUnknown(t *testing.T) {
	for _, err := range []error{
		io.EOF, context.Canceled, status.Error(codes.NotFound, "unknown method"), status.Error(codes.Unavailable, "refused"),
	} {
		if got := provider.FromRPC(err); provider.KindOf(got) != provider.Unknown {
			t.Errorf("kind of %v = %s, want unknown", err, provider.KindOf(got))
		}
	}
	if !errors.Is(provider.FromRPC(status.Error(codes.DeadlineExceeded, "late")), context.DeadlineExceeded) {
		t.Error("a gRPC deadline error does not match context.DeadlineExceeded")
	}
	if provider.FromRPC(nil) != nil || provider.KindOf(nil) != "" {
		t.Error("nil did not stay nil")
	}
}

func TestRegistry(t *testing.T) {
	var r provider.Registry
	if _, err := r.Provider("local"); provider.KindOf(err) != provider.Unknown {
		t.Errorf("a missing provider is %v, want unknown", err)
	}
	r.Set("local", struct{ provider.Provider }{})
	if _, err := r.Provider("local"); err != nil || len(r.Names()) != 1 {
		t.Errorf("after Set: error %v, names %v; want no error and one name", err, r.Names())
	}
	r.Set("local", nil)
	if len(r.Names()) != 0 {
		t.Errorf("a removed provider is still there: %v", r.Names())
	}
}

func TestUncertain(t *testing.T) {
	for kind, want := range map[provider.ErrorKind]provider.ErrorKind{
		provider.NotFound: provider.Unknown, provider.Invalid: provider.Unknown,
		provider.QuotaExceeded: provider.Unknown, provider.NoCapacity: provider.Unknown,
		provider.Unauthorized: provider.Unauthorized, provider.RateLimited: provider.RateLimited, provider.Unknown: provider.Unknown,
	} {
		if got := provider.KindOf(provider.Uncertain(provider.Errorf(kind, "x"))); got != want {
			t.Errorf("%s became %s, want %s", kind, got, want)
		}
	}
}
