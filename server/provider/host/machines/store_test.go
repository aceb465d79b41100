package machines

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

func TestStoreCommitsReadsAndRemovesRequests(t *testing.T) {
	s, err := Open(t.TempDir() + "/data")
	if err != nil {
		t.Fatal(err)
	}
	request := &provisionrv1.LaunchRequest{MachineId: "m-1", Address: "10.0.0.2"}
	if _, err := s.Request("m-1"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("an absent machine: got %v, want fs.ErrNotExist", err)
	}
	if err := os.Mkdir(s.Path("m-1")+".tmp", 0o700); err != nil { // as left by an interrupted Commit
		t.Fatal(err)
	}
	if ids, err := s.IDs(); len(ids) != 0 || err != nil {
		t.Errorf("IDs before Commit = %v, %v; want none", ids, err)
	}
	if err := s.Commit(request); err != nil {
		t.Fatal(err)
	}
	if got, err := s.Request("m-1"); err != nil || !proto.Equal(got, request) {
		t.Errorf("Request = %v, %v; want %v", got, err, request)
	}
	if err := os.Mkdir(s.Path("m-2"), 0o700); err != nil {
		t.Fatal(err)
	}
	if got, err := s.Request("m-2"); got != nil || err != nil {
		t.Errorf("a directory without a request: got %v, %v; want nil, nil", got, err)
	}
	if err := os.MkdirAll(s.Path("m-4")+"/"+requestFile, 0o700); err != nil {
		t.Fatal(err)
	}
	if got, err := s.Request("m-4"); err == nil {
		t.Errorf("an unreadable request: got %v, want an error", got)
	}
	for _, id := range []string{"m-1", "m-2", "m-3", "m-4"} {
		if err := s.Remove(id); err != nil {
			t.Error(err)
		}
	}
	if ids, err := s.IDs(); len(ids) != 0 || err != nil {
		t.Errorf("IDs after Remove = %v, %v; want none", ids, err)
	}
}

func TestListSkipsRemovedMachinesAndStopsAtErrors(t *testing.T) {
	s, err := Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"a", "b", "c"} {
		if err := s.Commit(&provisionrv1.LaunchRequest{MachineId: id}); err != nil {
			t.Fatal(err)
		}
	}
	list := func(ctx context.Context, broken string) (ids string, failed error) {
		for i, err := range s.List(ctx, func(id string) (provider.Instance, error) {
			if id == broken {
				return provider.Instance{}, errors.New("broken")
			}
			if id == "b" {
				return provider.Instance{}, fs.ErrNotExist
			}
			return provider.Instance{MachineID: id}, nil
		}) {
			ids, failed = ids+i.MachineID, err
		}
		return ids, failed
	}
	if ids, err := list(t.Context(), ""); ids != "ac" || err != nil {
		t.Errorf("listed %q, %v; want a and c", ids, err)
	}
	if ids, err := list(t.Context(), "c"); ids != "a" || provider.KindOf(err) != provider.Unknown {
		t.Errorf("with a broken machine: got %q, %v; want a and an Unknown error", ids, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := list(ctx, ""); !errors.Is(err, context.Canceled) {
		t.Errorf("with a cancelled context: got %v, want context.Canceled", err)
	}
}

func TestTombstonesBlockLaunchesAndAreBounded(t *testing.T) {
	s, err := Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := s.CheckNotTerminated("m-1"); err != nil {
		t.Errorf("without a tombstone: got %v, want nil", err)
	}
	for range 2 {
		if err := s.MarkTerminated("m-1"); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.CheckNotTerminated("m-1"); provider.KindOf(err) != provider.Unknown || err == nil {
		t.Errorf("with a tombstone: got %v, want an Unknown error", err)
	}
	// Exceed the limit with old tombstones. The two recent ones must survive the clean-up.
	old := time.Now().Add(-time.Hour)
	for n := range tombstoneLimit {
		path := fmt.Sprintf("%s/x%d", s.tombstonesDir(), n)
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chtimes(path, old, old)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.MarkTerminated("m-2"); err != nil {
		t.Fatal(err)
	}
	entries, err := os.ReadDir(s.tombstonesDir())
	recentSurvive := s.CheckNotTerminated("m-1") != nil && s.CheckNotTerminated("m-2") != nil
	if err != nil || len(entries) > tombstoneLimit/2+2 || !recentSurvive {
		t.Errorf("%d tombstones (%v), recent ones included: %t; want about half the limit, with the recent ones", len(entries), err, recentSurvive)
	}
}
