package fsm

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// fromUser returns the network "lan" as a user would apply it.
func fromUser(spec *provisionrv1.NetworkSpec) *provisionrv1.Object {
	return &provisionrv1.Object{Kind: &provisionrv1.Object_Network{Network: &provisionrv1.Network{
		Metadata: &provisionrv1.Metadata{Name: "lan"}, Spec: spec,
	}}}
}

// fromProvider returns a stored network with the spec that its provider has completed.
func fromProvider(n *provisionrv1.Network, spec *provisionrv1.NetworkSpec) *provisionrv1.Object {
	n = proto.CloneOf(n)
	n.Spec = spec
	return &provisionrv1.Object{Kind: &provisionrv1.Object_Network{Network: n}}
}

// A provider fills in the settings that a network's manifest omits. Those values survive when the manifest is applied again, unless the
// user overrides them or changes what they depend on.
func TestCompletedNetwork(t *testing.T) {
	w := newCluster(t)
	lan := func() *provisionrv1.Network { return w.store.Read().Network("lan") }
	wantSpec := func(what string, want *provisionrv1.NetworkSpec) {
		t.Helper()
		if !proto.Equal(lan().GetSpec(), want) {
			t.Errorf("%s: %v, want %v", what, lan().GetSpec(), want)
		}
	}
	manifest := &provisionrv1.NetworkSpec{Cidr: "10.9.0.0/24", Provider: "local"}
	full := &provisionrv1.NetworkSpec{
		Cidr: "10.9.0.0/24", Provider: "local", Gateway: "10.9.0.1", Managed: true, NtpServers: []string{"10.9.0.1"},
		DnsServers: []string{"192.0.2.53"}, HttpProxy: "http://10.9.0.1:3142",
	}
	w.mustApply(put(fromUser(manifest)))
	w.mustApply(put(fromProvider(lan(), full)))
	before := lan()
	w.mustApply(put(fromUser(manifest)))
	if !proto.Equal(lan(), before) {
		t.Errorf("the same manifest changed the network to %v", lan())
	}
	wantSpec("written again", full)

	own := proto.CloneOf(manifest)
	own.NtpServers = []string{"192.0.2.1"}
	w.mustApply(put(fromUser(own)))
	want := proto.CloneOf(full)
	want.NtpServers = own.GetNtpServers()
	wantSpec("a value of the user's own", want)
	w.mustApply(put(fromUser(manifest)))
	want.NtpServers = nil
	wantSpec("the user's value removed again", want)
	// Once the user has written the provider's values into the manifest, they are the user's, and removing them clears them.
	w.mustApply(put(fromProvider(lan(), full)))

	w.mustApply(put(fromUser(full)))
	if !proto.Equal(lan().GetWritten(), full) {
		t.Errorf("what was completed and then written is remembered as %v", lan().GetWritten())
	}
	w.mustApply(put(fromUser(manifest)))
	wantSpec("all of it withdrawn", manifest)
	// A different gateway discards the provider's NTP, DNS and proxy settings.
	w.mustApply(put(fromProvider(lan(), full)))

	moved := proto.CloneOf(manifest)
	moved.Gateway = "10.9.0.254"
	w.mustApply(put(fromUser(moved)))
	want = &provisionrv1.NetworkSpec{Cidr: "10.9.0.0/24", Provider: "local", Gateway: "10.9.0.254", Managed: true}
	wantSpec("another gateway", want)
}

// Changing a local provider's owner changes the host on which it looks for machines.
// Safeguard: A provider that has machines cannot be pointed to where they would seem gone.
func TestProviderMoves(t *testing.T) {
	w := newCluster(t)
	setOwner := func(owner string) *raftlogv1.Command {
		return put(&provisionrv1.Object{Kind: &provisionrv1.Object_Provider{Provider: &provisionrv1.Provider{
			Metadata: &provisionrv1.Metadata{Name: "local"},
			Spec:     &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Local{Local: &provisionrv1.LocalProvider{Owner: owner}}},
		}}})
	}
	w.mustApply(put(pool("web", 1)))
	w.mustApply(setOwner("s2"))
	w.mustApply(create("m-1", "web", 1, 1))
	w.mustApply(setOwner("s3")) // Allowed, because m-1 has not been launched.
	w.mustApply(setOwner("s2"))
	w.mustApply(launch("m-1", 1))
	w.mustRefuse(errs.Conflict, setOwner("s1"))
	w.mustApply(setOwner("s2"))
	w.terminate("m-1", launching)
	w.mustApply(setOwner("s1"))
	// For the simulated cloud, even a change of the rate limit counts as pointing the provider elsewhere.
	sim := func(calls float64) *provisionrv1.Provider {
		return &provisionrv1.Provider{Spec: &provisionrv1.ProviderSpec{CallsPerSecond: calls, Type: &provisionrv1.ProviderSpec_Sim{Sim: &provisionrv1.SimProvider{}}}}
	}
	if got := state.ChangedLocationField(sim(1), sim(2)); got != "spec.sim" {
		t.Errorf("Moved = %q for a changed simulated cloud, want spec.sim", got)
	}
}
