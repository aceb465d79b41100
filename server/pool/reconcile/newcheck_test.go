package reconcile_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// A change that adds a health check rolls out if the check passes after the change, and halts if it never does. In both cases at most
// one machine is out of service.
func TestChangeBringsItsCheck(t *testing.T) {
	for name, tt := range map[string]struct {
		// filesNeeded is how many files the fake check requires. The change provides two.
		filesNeeded int
		wantReady   uint32 // the number of machines that the status shows as ready with the change
		wantHalt    string
	}{
		"passes":       {filesNeeded: 2, wantReady: 4},
		"never passes": {filesNeeded: 9, wantHalt: "web-1 was not proven within 10m0s: check.9: expected "},
	} {
		t.Run(name, func(t *testing.T) {
			cloud := &providertest.Cloud{}
			poolCreated := false
			reconciletest.Run(t, reconciletest.Config{
				Providers: map[string]provider.Provider{"local": cloud.Provider(reconciletest.ClusterID)}, Restart: 20 * time.Second,
				Check: func(w *reconciletest.World) {
					away := 0
					for m := range w.Read().MachinesOf("web") {
						if m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_READY {
							away++
						}
					}
					if poolCreated && away > 1 {
						t.Fatalf("%d machines do not serve\n%s", away, w.Describe())
					}
				},
			}, func(ctx context.Context, w *reconciletest.World) {
				// apply gives the pool a number of files and one check. The fake agent takes the check's name as the number of files
				// that it requires.
				apply := func(files, check int) {
					w.Pool("web", 4, func(s *provisionrv1.PoolSpec) {
						s.Files = make([]*provisionrv1.File, files)
						for i := range s.Files {
							s.Files[i] = &provisionrv1.File{Path: fmt.Sprintf("/etc/%d", i)}
						}
						s.Checks = []*provisionrv1.Check{{Name: fmt.Sprint(check), On: "all"}}
					})
				}
				apply(1, 1)
				w.Start(ctx, nil)
				w.Until("the pool is ready", w.Ready("web", 4))
				poolCreated = true
				apply(2, tt.filesNeeded)
				w.Until("the change has come to its end", func(now *state.Snapshot) bool {
					pool := now.Pool("web")
					halted := pool.GetRollout().GetHalted()
					return strings.HasPrefix(halted, tt.wantHalt) && (halted == "") == (tt.wantHalt == "") && poolview.Of(now, pool).Status().GetReady() == tt.wantReady
				})
			})
		})
	}
}
