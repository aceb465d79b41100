package programs_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/provisionr/provisionr/agent/desired/programs"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// fetchFunc adapts a function to programs.Fetcher.
type fetchFunc func(ctx context.Context, r *agentv1.FetchRequest) (*agentv1.FetchResponse, error)

func (f fetchFunc) Fetch(ctx context.Context, r *agentv1.FetchRequest) (func() (*agentv1.FetchResponse, error), error) {
	return func() (*agentv1.FetchResponse, error) { return f(ctx, r) }, nil
}

// A stalled download times out, so that it cannot block its caller, such as the convergence runner, forever.
func TestServerThatSendsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := programs.New(&host.Host{Root: t.TempDir()}, fetchFunc(func(ctx context.Context, _ *agentv1.FetchRequest) (*agentv1.FetchResponse, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}))
		sum := sha256.Sum256(nil)
		sum[0]++
		if _, err := store.Get(t.Context(), "wireguard", sum[:]); !errs.Is(err, errs.Timeout) {
			t.Errorf("error = %v, want Timeout", err)
		}
	})
}

// A partial download that is longer than the program is deleted, because the server would reject its offset at every retry.
func TestOverlongPartialDownloadIsDiscarded(t *testing.T) {
	h := &host.Host{Root: t.TempDir()}
	content := []byte("program")
	sum := sha256.Sum256(content)
	part := filepath.Join(h.Root, programs.Path("wireguard", sum[:])) + ".part"
	if err := os.MkdirAll(filepath.Dir(part), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(part, []byte("something that is longer"), 0o600); err != nil {
		t.Fatal(err)
	}
	from := &server{content: content}
	store := programs.New(h, fetchFunc(func(_ context.Context, r *agentv1.FetchRequest) (*agentv1.FetchResponse, error) {
		return nil, errs.New(errs.Invalid, "there is nothing at %d", r.Offset)
	}))
	if _, err := store.Get(t.Context(), "wireguard", sum[:]); !errs.Is(err, errs.Invalid) {
		t.Errorf("error = %v, want Invalid", err)
	}
	if _, err := os.Stat(part); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("the partial file was not deleted: %v", err)
	}
	if _, err := programs.New(h, from).Get(t.Context(), "wireguard", sum[:]); err != nil {
		t.Error(err)
	}
}

// A program that is modified after its hash was verified is downloaded again, even if its size is the same.
func TestDamagedAfterItWasSeen(t *testing.T) {
	h := &host.Host{Root: t.TempDir()}
	content := []byte("program")
	sum := sha256.Sum256(content)
	from := &server{content: content}
	store := programs.New(h, from)
	for range 3 {
		path, err := store.Get(t.Context(), "wireguard", sum[:])
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(h.Root, path), []byte("prograM"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if len(from.offsets) != 3 {
		t.Errorf("fetched %d times, want 3", len(from.offsets))
	}
}
