package bake

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/cloudinit"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

type anyToken struct{ Tokens }

func (anyToken) CheckMachineToken(string, uint32, string) error { return nil }

// A machine that bakes (builds) an image may download only the files of its own package lock, which lists the exact files to install.
// Here bake b-1 uses the lock "own". A request's path is BAKE/DIGEST.
func TestBakeReadsOnlyTheFilesOfItsLock(t *testing.T) {
	path, store := filepath.Join(t.TempDir(), "file"), state.New()
	recipe, err := proto.Marshal(&agentv1.Recipe{Pool: &agentv1.PoolComponent{PackageLock: &agentv1.PackageLock{Id: "own"}}})
	tx := store.Begin()
	tx.Put(&provisionrv1.PackageLock{Id: "own", Index: &provisionrv1.LockedFile{Sha256: []byte{1}}})
	tx.Put(&provisionrv1.PackageLock{Id: "other", Index: &provisionrv1.LockedFile{Sha256: []byte{2}}})
	tx.Put(&raftlogv1.Bake{Id: "b-1", Phase: raftlogv1.Bake_PHASE_INSTALLING, Launch: &provisionrv1.LaunchRequest{}, Recipe: recipe})
	if err := errors.Join(err, tx.Commit(), os.WriteFile(path, []byte("content"), 0o600)); err != nil {
		t.Fatal(err)
	}
	store.Publish()
	handler := Handler{Config{Store: store, Tokens: anyToken{}, OpenFile: func(context.Context, []byte) (*os.File, error) { return os.Open(path) }}}
	for name, allowed := range map[string]bool{
		"b-1/01": true,  // The file is in the bake's lock.
		"b-1/02": false, // The file is in the other lock.
		"b-1/zz": false, // The digest is not hexadecimal.
		"b-2/01": false, // The bake does not exist.
	} {
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, httptest.NewRequest(http.MethodGet, cloudinit.BakePath+name, nil))
		if (response.Body.String() == "content") != allowed {
			t.Errorf("%s: status %d: %s; want allowed = %t", name, response.Code, response.Body, allowed)
		}
	}
}
