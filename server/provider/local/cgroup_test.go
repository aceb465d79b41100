//go:build machine

package local

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"

	"github.com/provisionr/provisionr/server/provider/host/cgroup"
)

// Two callers may destroy a cgroup at the same time, such as a server that terminates a machine and an operator who cleans up. Both
// must succeed.
func TestConcurrentDestroySucceeds(t *testing.T) {
	scope := fmt.Sprintf("test%d", os.Getpid())
	t.Cleanup(func() {
		if all, err := cgroup.Of(scope, ""); err != nil || all.Destroy(context.Background()) != nil {
			t.Errorf("cannot remove the groups of %s", scope)
		}
	})
	for i := range 200 {
		g, err := cgroup.Of(scope, fmt.Sprintf("m%d", i))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := g.CreateChild("payload"); err != nil {
			t.Fatal(err)
		}
		var both sync.WaitGroup
		for range 2 {
			both.Go(func() {
				if err := g.Destroy(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		both.Wait()
	}
}
