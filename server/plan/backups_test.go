package plan

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// The workflow that the servers generate for a pool's backups cannot be edited. A user's copy has the same annotation but another name,
// and can.
func TestCopyOfABackupWorkflowCanBeChanged(t *testing.T) {
	for name, refused := range map[string]bool{"backups-web-save": true, "copy": false} {
		meta := &provisionrv1.Metadata{Name: name, Annotations: map[string]string{"provisionr/backups": "web"}}
		store := state.New()
		tx := store.Begin()
		tx.Put(&provisionrv1.Workflow{Metadata: meta, Spec: &provisionrv1.WorkflowSpec{}})
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		store.Publish()
		edited := state.ObjectOf(&provisionrv1.Workflow{Metadata: meta, Spec: &provisionrv1.WorkflowSpec{Description: "mine"}})
		if err := checkBackupNames(store.Read(), edited); (err != nil) != refused {
			t.Errorf("%s: got %v, want a refusal: %v", name, err, refused)
		}
	}
}
