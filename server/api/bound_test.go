package api

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func providerOf(name string, s *provisionrv1.ProviderSpec) *provisionrv1.Object {
	return &provisionrv1.Object{Kind: &provisionrv1.Object_Provider{Provider: &provisionrv1.Provider{
		Metadata: &provisionrv1.Metadata{Name: name}, Spec: s,
	}}}
}

func qemu(owner string) *provisionrv1.ProviderSpec {
	return &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Qemu{Qemu: &provisionrv1.QemuProvider{Owner: owner}}}
}

// A provider that runs on one server's host, such as qemu, has that server as its owner. The owner defaults to the only server ("a"
// here). With several servers, the manifest must name one that exists.
func TestOwners(t *testing.T) {
	c := newCluster(t)
	api := provisionrv1.NewManifestServiceClient(c.dialAs(admin))
	apply := func(o *provisionrv1.Object) error {
		_, err := api.Apply(t.Context(), &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{proto.CloneOf(o)}})
		return errs.FromRPC(err)
	}
	c.must(apply(providerOf("vms", qemu(""))))
	if owner := c.store.Read().Provider("vms").GetSpec().GetQemu().GetOwner(); owner != "a" {
		t.Errorf("owner = %q, want a", owner)
	}
	if err := apply(providerOf("other", qemu("nobody"))); !errs.Is(err, errs.Invalid) || !strings.Contains(errs.HintOf(err), "set owner to one of a") {
		t.Errorf("unknown owner: got %v, want Invalid with a hint that lists the servers", err)
	}
	c.addMember("b")
	if err := apply(providerOf("other", qemu(""))); !errs.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "spec.qemu.owner is missing") {
		t.Errorf("no owner with two servers: got %v, want Invalid because the owner is missing", err)
	}
	c.must(apply(providerOf("other", qemu("b"))))
	// The same manifest again keeps the owner that was filled in.
	c.must(apply(providerOf("vms", qemu(""))))
	if owner := c.store.Read().Provider("vms").GetSpec().GetQemu().GetOwner(); owner != "a" {
		t.Errorf("owner after applying again = %q, want a", owner)
	}
	containers := &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Local{Local: &provisionrv1.LocalProvider{Owner: "a"}}}
	if err := apply(providerOf("containers", containers)); err != nil {
		t.Errorf("a second provider of containers on one host: got %v, want success", err)
	}
}

// A provider's region and kind can change only while it has no launched machines.
// Safeguard: A provider that has machines cannot be pointed to where they would seem gone.
func TestProviderWithMachinesStays(t *testing.T) {
	c := newCluster(t)
	c.addCloud("amazon", &fakeCloud{offer: sampleOffer()})
	api := provisionrv1.NewManifestServiceClient(c.dialAs(admin))
	apply := func(o *provisionrv1.Object) error {
		_, err := api.Apply(t.Context(), &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{o}})
		return errs.FromRPC(err)
	}
	moved := func() *provisionrv1.Object {
		o := cloudObjects("amazon")[0]
		o.GetProvider().Spec.GetAws().Region = "us-east-1"
		return o
	}
	c.commit(poolAt("web", 1, "amazon"))
	c.addMachine("web", 1)
	c.must(apply(moved())) // allowed, because the machine has not been launched yet
	c.must(apply(cloudObjects("amazon")[0]))
	c.beginLaunch("web", 1)
	for _, o := range []*provisionrv1.Object{moved(), providerOf("amazon", qemu("a"))} {
		if err := apply(o); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "it has 1 machines") {
			t.Errorf("got %v, want Conflict because the provider has a machine", err)
		}
	}
	// Other settings may still change, and so may the region of a provider without machines.
	slower := cloudObjects("amazon")[0]
	slower.GetProvider().Spec.CallsPerSecond = 3
	c.must(apply(slower))
	c.commit(providerOf("unused", cloudObjects("unused")[0].GetProvider().Spec))
	unused := moved()
	unused.GetProvider().Metadata.Name = "unused"
	c.must(apply(unused))
}
