package api

import (
	"bytes"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/ca"
	"github.com/provisionr/provisionr/server/cluster/transport"
)

// addAdoptableMachine returns the ID of a machine that waits to be adopted as db-1.
func (c *cluster) addAdoptableMachine() string {
	c.t.Helper()
	c.commit(providerOf("metal", &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Static{Static: &provisionrv1.StaticProvider{}}}))
	c.commit(&provisionrv1.Object{Kind: &provisionrv1.Object_Network{Network: &provisionrv1.Network{
		Metadata: &provisionrv1.Metadata{Name: "dc"}, Spec: &provisionrv1.NetworkSpec{Provider: "metal", Cidr: "192.0.2.0/24"},
	}}})
	c.commit(poolAt("db", 1, "metal"))
	id := c.addMachine("db", 1)
	_, err := c.Do(c.t.Context(), nil, newID(), &raftlogv1.Command{Kind: &raftlogv1.Command_BeginLaunch{BeginLaunch: &raftlogv1.BeginLaunch{
		Launch: &provisionrv1.LaunchRequest{MachineId: id, Attempt: 1},
	}}})
	c.must(err)
	return id
}

func (c *cluster) machineToken(id string) string {
	c.t.Helper()
	token, err := c.authority.MachineToken(id, 1)
	c.must(err)
	return token
}

// Join tokens for servers and for adopted machines become invalid when they are deleted, or when the admin who obtained them is
// demoted.
func TestJoinTokensEnd(t *testing.T) {
	for name, invalidate := range map[string]func(c *cluster, id string){
		"when they are deleted": func(c *cluster, id string) {
			_, err := provisionrv1.NewClusterServiceClient(c.dialAs(admin)).DeleteJoinToken(t.Context(), &provisionrv1.DeleteJoinTokenRequest{Id: id})
			c.must(err)
		},
		"when their holder is demoted": func(c *cluster, _ string) { c.putUser("ann", operator) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.putUser("ann", admin)
			ann, id := c.dial(c.cert(pki.User, "ann"), pki.DirectGRPC), c.addAdoptableMachine()
			created, err := provisionrv1.NewClusterServiceClient(ann).CreateJoinToken(t.Context(), &provisionrv1.CreateJoinTokenRequest{})
			c.must(err)
			adopt := &provisionrv1.AdoptMachineRequest{Name: "db-1", Address: "192.0.2.7"}
			_, err = provisionrv1.NewMachineServiceClient(ann).AdoptMachine(t.Context(), adopt)
			c.must(err)
			adoption := c.machineToken(id)
			listed, err := provisionrv1.NewClusterServiceClient(ann).ListJoinTokens(t.Context(), &provisionrv1.ListJoinTokensRequest{})
			c.must(err)
			for _, token := range listed.Tokens {
				invalidate(c, token.Id)
			}

			server, err := ca.ParseServerToken(created.Token)
			c.must(err)
			csr, _, record := newServer(t, "b")
			if _, err := transport.Join(t.Context(), c.addr, server, csr, record); !errs.Is(err, errs.Denied) {
				t.Errorf("joining a server: got %v, want Denied", err)
			}
			if c.authority.CheckMachineToken(id, 1, adoption) == nil {
				t.Error("the adoption token is still valid")
			}
			_, err = provisionrv1.NewMachineServiceClient(c.dialAs(admin)).AdoptMachine(t.Context(), adopt)
			c.must(err)
			if next := c.machineToken(id); next == adoption || c.authority.CheckMachineToken(id, 1, next) != nil {
				t.Error("adopting again gives no new, valid token")
			}
		})
	}
}

// After the join key is rotated, an old token stays valid only for a machine that is being launched, and only until it has connected.
func TestOldJoinKeyServesOnlyLaunchesUnderWay(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 2))
	c.addMachine("web", 1)
	launching, pending, waiting := c.beginLaunch("web", 1), c.addMachine("web", 2), c.addAdoptableMachine()
	old := map[string]string{launching: c.machineToken(launching), pending: c.machineToken(pending), waiting: c.machineToken(waiting)}
	receipt, err := c.authority.MAC("receipt", nil)
	c.must(err)
	for range 2 {
		_, err = provisionrv1.NewClusterServiceClient(c.dialAs(admin)).RotateAuthority(t.Context(), &provisionrv1.RotateAuthorityRequest{Purpose: "join"})
		c.must(err)
	}
	commit := func(commands ...*raftlogv1.Command) {
		for _, command := range commands {
			_, err := c.Do(t.Context(), nil, newID(), command)
			c.must(err)
		}
	}
	// Rotate the data key too, which re-encrypts the join key.
	newDataKey, err := c.authority.Evict("")
	c.must(err)
	commit(newDataKey...)
	for id, token := range old {
		if err := c.authority.CheckMachineToken(id, 1, token); (err == nil) != (id == launching) {
			t.Errorf("the old token of %s: got %v, want only web-1's to be valid", c.store.Read().Machine(id).GetSpec().GetSlot(), err)
		}
	}
	// The rotation must not affect other MACs, such as those on the receipts that identify machines after a restore.
	if again, err := c.authority.MAC("receipt", nil); err != nil || !bytes.Equal(again, receipt) {
		t.Errorf("receipts have changed: %v", err)
	}

	commit(&raftlogv1.Command{Kind: &raftlogv1.Command_BindKey{BindKey: &raftlogv1.BindKey{Id: launching, Attempt: 1, KeyFingerprint: "k"}}},
		&raftlogv1.Command{Kind: &raftlogv1.Command_SessionSeen{SessionSeen: &raftlogv1.SessionSeen{Id: launching, KeyFingerprint: "k"}}})
	if c.authority.CheckMachineToken(launching, 1, old[launching]) == nil {
		t.Error("the old token is valid after its machine has connected")
	}
	if c.machineToken(launching) != old[launching] {
		t.Error("a repeated launch would have other user data")
	}
}
