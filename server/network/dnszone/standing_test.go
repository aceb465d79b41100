package dnszone_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/dnszone"
)

// Both machines of web fail. Its names keep them, except for the name of a role in which a machine of another pool is in service.
func TestNamesKeepTheirLastResorts(t *testing.T) {
	w := newTestCluster(t)
	w.mustApply(apply(poolObject("other", &provisionrv1.PoolSpec{Size: 1, Roles: []string{"both"}}), poolObject("web", &provisionrv1.PoolSpec{
		Size: 2, Aliases: []string{"www"}, Roles: []string{"front", "both"}, Endpoints: []*provisionrv1.PoolEndpoint{{Service: "http", Port: 80}},
	})))
	w.addReadyMachine("m-other", "other", 1)
	w.addReadyMachine("m-1", "web", 1)
	w.addReadyMachine("m-2", "web", 2)
	for i, id := range []string{"m-1", "m-2"} {
		c := setPhase(id, provisionrv1.Phase_PHASE_DEGRADED, provisionrv1.Phase_PHASE_READY)
		c.GetSetPhase().LastResort = true
		w.mustApply(c)
		want := map[string]int{"web": i + 1, "www": i + 1, "_http._tcp.web": i + 1, "front.role": i + 1, "both.role": 2 - i}
		got := map[string]int{}
		for _, r := range dnszone.Records(w.store.Read()) {
			if name := strings.TrimSuffix(r.GetName(), ".p.internal."); want[name] > 0 {
				got[name]++
			}
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("records after %s has failed (-want +got):\n%s", id, diff)
		}
	}
}
