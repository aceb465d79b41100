package visible

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

func TestGrantShowsOnlyTheRowsOfItsPool(t *testing.T) {
	grant := &provisionrv1.Grant{Pool: "web", Role: provisionrv1.Role_ROLE_VIEWER}
	view := callerView{rights: state.NewRights(provisionrv1.Role_ROLE_UNSPECIFIED, grant), snapshot: state.New().Read()}
	for name, want := range map[string]bool{"web": true, "db": false, "": false} {
		pool := &provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: name}}
		object := &provisionrv1.Object{Kind: &provisionrv1.Object_Pool{Pool: pool}}
		for _, row := range []any{
			pool,
			&provisionrv1.Machine{Spec: &provisionrv1.MachineSpec{Pool: name}},
			&provisionrv1.Event{Reason: "PoolCreated", Pool: name},
			&provisionrv1.Reach{To: name},
			&provisionrv1.WatchResponse{Delta: &provisionrv1.WatchResponse_Put{Put: object}},
			&provisionrv1.WatchResponse{Delta: &provisionrv1.WatchResponse_Removed{Removed: &provisionrv1.Removed{Pool: name}}},
		} {
			if got := view.seesRow(row); got != want {
				t.Errorf("%T{%[1]v}: visible = %t, want %t", row, got, want)
			}
		}
	}
}
