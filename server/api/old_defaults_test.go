package api

import (
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Older releases wrote default modes, owners and shells into stored specs. Applying a manifest that omits those values is no change for
// such a pool, but it is a change if the values were set explicitly with this release.
func TestOldDefaultsAreNoChange(t *testing.T) {
	c := newCluster(t)
	manifest := func(name, fileMode, directoryMode, owner, shell string) *provisionrv1.Object {
		o := pool(name, 0)
		o.GetPool().Spec.Files = []*provisionrv1.File{
			{Path: "/etc/motd", Content: new("hello"), Mode: fileMode, Owner: owner, Group: owner},
			{Path: "/srv/www", Directory: true, Mode: directoryMode, Owner: owner, Group: owner},
		}
		o.GetPool().Spec.Users = []*provisionrv1.UserAccount{{Name: "ann", Shell: shell}}
		spec.Default(o)
		return o
	}
	client := provisionrv1.NewManifestServiceClient(c.dialAs(operator))
	apply := func(o *provisionrv1.Object) *provisionrv1.Change {
		resp, err := client.Apply(t.Context(), &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{o}})
		c.must(err)
		return resp.Changes[0]
	}
	// commitLocked stores these values as an older release did, whereas apply goes through the current API.
	c.commitLocked(manifest("old", "0644", "0755", "root", "/bin/bash"))
	c.commitLocked(manifest("old-with-mode", "0640", "0755", "root", "/bin/bash"))
	apply(manifest("new", "0644", "0755", "root", "/bin/bash"))
	for range 15 { // More generations than are kept.
		apply(manifest("often-changed", "0600", "0755", "root", "/bin/bash"))
		apply(manifest("often-changed", "0644", "0755", "root", "/bin/bash"))
	}
	for name, want := range map[string]int{"old": 0, "old-with-mode": 1, "new": 7, "often-changed": 7} {
		if got := apply(manifest(name, "", "", "", "")).Fields; len(got) != want {
			t.Errorf("pool %s: want %d changes, got %v", name, want, got)
		}
	}
	if got := c.store.Read().Pool("old").GetMetadata().GetGeneration(); got != 1 {
		t.Errorf("the unchanged pool is at generation %d, want 1", got)
	}
}
