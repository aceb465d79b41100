package openstack

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Each service stores labels in its own form: as metadata in Nova and Cinder, and as tags in Neutron.
func TestLabelsAreSetOnEveryResource(t *testing.T) {
	c := newFakeCloud()
	r := requestWithDisks("m-1", diskToKeep(5))
	r.Request.Labels = map[string]string{"cost/center": "4711"}
	launch(t, c.provider(t, "c1").(*Provider), r)
	for _, s := range c.Servers {
		if s.Metadata["cost_center"] != "4711" {
			t.Errorf("server metadata = %v, want cost_center=4711", s.Metadata)
		}
	}
	for _, v := range c.Volumes {
		if v.Metadata["cost_center"] != "4711" || v.Metadata[keySlot] == "" {
			t.Errorf("volume metadata = %v, want cost_center=4711 and the slot", v.Metadata)
		}
	}
	for _, port := range c.Ports {
		if !strings.Contains(fmt.Sprint(port["tags"]), "cost_center=4711") {
			t.Errorf("port tags = %v, want cost_center=4711", port["tags"])
		}
	}
	if len(c.Servers) != 1 || len(c.Volumes) != 1 || len(c.Ports) != 1 {
		t.Errorf("%d servers, %d volumes, %d ports; want one of each", len(c.Servers), len(c.Volumes), len(c.Ports))
	}
}

func TestResolveFindsNetworkAndGroupsByTagNameOrID(t *testing.T) {
	c := newFakeCloud()
	c.Groups = []object{{"id": "g-1", "name": "base", "tags": []string{"all"}}, {"id": "g-2", "name": "monitoring", "tags": []string{"all"}}}
	p := c.provider(t, "c1").(*Provider)
	wish := func(network string, groups ...string) *provisionrv1.Wish {
		return &provisionrv1.Wish{
			Os:        &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"},
			Network:   &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: network}},
			Placement: &provisionrv1.Placement{FirewallGroups: groups},
		}
	}
	for _, w := range []*provisionrv1.Wish{wish("tag:env=prod", "tag:all"), wish("net", "monitoring", "g-1")} {
		offer, err := p.Resolve(t.Context(), w)
		if err != nil || offer.GetChoices()[0].GetNetwork() != "net" || !slices.Equal(offer.GetChoices()[0].GetGroups(), []string{"g-1", "g-2"}) {
			t.Errorf("Resolve(%v) = %v, %v; want network net and groups g-1 and g-2", w, offer, err)
		}
	}
	for want, w := range map[string]*provisionrv1.Wish{
		`no network has the tag "env=prd"`:     wish("tag:env=prd"),
		`there is no security group "monitor"`: wish("net", "monitor"),
		"name a volume type that has it":       {Hardware: &provisionrv1.Hardware{RootDisk: &provisionrv1.Disk{Key: "k"}}},
	} {
		if _, err := p.Resolve(t.Context(), w); provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want Invalid with %q", err, want)
		}
	}
}

// A reserved floating IP passes to a replacement machine only after the previous machine is terminated. Until then, the replacement's
// launch fails with the retryable kind Held.
func TestReservedAddress(t *testing.T) {
	c := newFakeCloud()
	const address = "198.51.100.10"
	c.FloatingIPs[address] = object{"id": address, "floating_ip_address": address, "port_id": ""}
	p := c.provider(t, "c1").(*Provider)
	request := func(id string) provider.LaunchRequest {
		r := requestWithDisks(id)
		r.Request.PublicAddress = address
		return r
	}
	first := launch(t, p, request("m-1"))
	if again := launch(t, p, request("m-1")); again.ProviderID != first.ProviderID || c.FloatingIPs[address]["port_id"] == "" {
		t.Errorf("%+v, then %+v with %v; want the same server, with the address associated", first, again, c.FloatingIPs)
	}
	if _, err := p.Launch(t.Context(), request("m-2")); provider.KindOf(err) != provider.Held || len(c.Servers)+len(c.Ports) != 2 {
		t.Errorf("a launch while m-1 has the address: %v, %d servers, %d ports; want Held and one of each", err, len(c.Servers), len(c.Ports))
	}
	if err := p.Terminate(t.Context(), "m-1", first.ProviderID); err != nil {
		t.Fatal(err)
	}
	launch(t, p, request("m-2"))
	if c.Ports[c.FloatingIPs[address]["port_id"].(string)]["name"] != portPrefix+"m-2" {
		t.Errorf("floating IPs = %v, want the address on the port of m-2", c.FloatingIPs)
	}
	wish := &provisionrv1.Wish{
		Os:        &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"},
		Placement: &provisionrv1.Placement{PublicAddresses: []string{"198.51.100.12"}},
	}
	_, err := p.Resolve(t.Context(), wish)
	if provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), "has no floating IP 198.51.100.12: allocate it") {
		t.Errorf("got %v, want Invalid for an address that the project does not own", err)
	}
}

func TestAccount(t *testing.T) {
	if got, err := provider.AccountOf(t.Context(), newFakeCloud().provider(t, "c1")); got != "p@cloud/compute/v2.1" || err != nil {
		t.Errorf("got %q, %v; want the project at the compute endpoint", got, err)
	}
}

func TestHiddenImageIsFoundByItsID(t *testing.T) {
	p := newFakeCloud().provider(t, "c1")
	wish := &provisionrv1.Wish{Network: &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: "net"}}}
	if offer, err := p.Resolve(t.Context(), provider.WithImage(wish, "hidden")); err != nil || offer.GetChoices()[0].GetImage() != "hidden" {
		t.Errorf("got %v, %v; want the hidden image", offer, err)
	}
	if _, err := p.Resolve(t.Context(), provider.WithImage(wish, "deleted")); provider.KindOf(err) != provider.Invalid {
		t.Errorf("a deleted image: %v, want it invalid", err)
	}
}
