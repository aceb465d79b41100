package server

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/api/chunks"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// A package lock pins a pool's package versions, and the servers store the package files. Such a file must reach all servers, and
// survive both a damaged copy and the removal of a server.
func TestLockFilesOutliveServers(t *testing.T) {
	c := newTestCluster(t)
	a, b, ctx := c.join("a"), c.join("b"), t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	content := bytes.Repeat([]byte("package "), 200_000)
	digest, size, err := b.files.Put(ctx, bytes.NewReader(content))
	check(err)
	path := func(m *runningServer) string {
		return filepath.Join(m.config.DataDir, "files", hex.EncodeToString(digest))
	}
	checkHasFile := func(m *runningServer) error {
		if got, err := os.ReadFile(path(m)); !bytes.Equal(got, content) {
			return fmt.Errorf("server %s has %d bytes: %v", m.config.Name, len(got), err)
		}
		return nil
	}
	check(errors.Join(a.files.Replicate(ctx, [][]byte{digest}), checkHasFile(a)))
	lock := &provisionrv1.PackageLock{Index: &provisionrv1.LockedFile{Sha256: digest, Size: size}}
	lock.Id = state.LockID(lock)
	check(a.member.Commit(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_StoreLock{StoreLock: &raftlogv1.StoreLock{Lock: lock}}}))

	late := c.join("c")
	c.eventually("a new server catches up", func() error { return checkHasFile(late) })

	// A damaged copy is fetched again when it is read.
	check(os.Truncate(path(a), 10))
	api := provisionrv1.NewClusterServiceClient(a.api)
	saving, err := api.SaveLockFiles(ctx, &provisionrv1.SaveSnapshotRequest{})
	check(err)
	saved, err := io.ReadAll(chunks.Reader(saving.Recv))
	check(errors.Join(err, checkHasFile(a)))

	// If a server has the only copy of a file, removing that server first copies the file to the remaining servers.
	check(errors.Join(os.Remove(path(a)), os.Remove(path(b))))
	_, err = api.RemoveMember(ctx, &provisionrv1.RemoveMemberRequest{Name: "c"})
	check(errors.Join(err, checkHasFile(a), checkHasFile(b)))
	late.stop()

	// If all copies are lost, the server's status recommends a restore with --only-files until the file has been restored.
	check(errors.Join(os.Remove(path(a)), os.Remove(path(b))))
	if _, err := a.files.Open(ctx, digest); !errs.Is(err, errs.NotFound) {
		t.Fatalf("a lost file: %v, want NotFound", err)
	}
	awaitStatus := func(lost bool) {
		c.eventually("the status follows", func() error {
			if problem := (membership{a.node, a.Server}).Status().GetFilesError(); strings.Contains(problem, "--only-files") != lost {
				return fmt.Errorf("it says %q", problem)
			}
			return nil
		})
	}
	awaitStatus(true)
	restoring, err := api.RestoreLockFiles(ctx)
	check(err)
	for chunk := range slices.Chunk(saved, 256<<10) {
		check(restoring.Send(&provisionrv1.SnapshotChunk{Data: chunk}))
	}
	_, err = restoring.CloseAndRecv()
	check(errors.Join(err, checkHasFile(a), checkHasFile(b)))
	awaitStatus(false)

	// Replication needs a majority of the servers, which one of two is not.
	b.stop()
	if err := a.files.Replicate(ctx, [][]byte{digest}); !errs.Is(err, errs.Unavailable) {
		t.Errorf("one of two servers is taken for a majority: %v, want Unavailable", err)
	}
}
