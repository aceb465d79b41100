package session

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/machine/desired"
)

// When a machine becomes ready, its peers are sent a new desired state with the same hash, so they need not converge again.
func TestPeerReadinessDoesNotChangeTheHash(t *testing.T) {
	m := startServer(t, nil)
	peer := m.log.launch(t, "zk", 2)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	first := a.receiveDesired()
	before := new(desired.Compiler).Hash(m.log.store.Read(), a.id)
	m.log.setPhase(t, peer, provisionrv1.Phase_PHASE_READY)
	if after := new(desired.Compiler).Hash(m.log.store.Read(), a.id); after != before {
		t.Error("a peer that becomes ready changes the hash of the desired state")
	}
	second := a.receiveDesired()
	if diff := cmp.Diff(first.GetHash(), second.GetHash()); diff != "" {
		t.Errorf("the hash that was sent (-before +after):\n%s", diff)
	}
	c, err := new(desired.Compiler).Compile(m.log.store.Read(), a.id)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(c.Desired(), second, protocmp.Transform()); diff != "" {
		t.Errorf("desired state sent (-compiled +sent):\n%s", diff)
	}
}
