//go:build machine

package main

import (
	"fmt"
	"path/filepath"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// TestLibvirtd runs all tests that need a real libvirtd. They share one daemon, because starting it takes seconds.
func TestLibvirtd(t *testing.T) {
	h := newHost(t)
	t.Run("Images", h.testImages)
	t.Run("Strangers", h.testForeignDomains)
	t.Run("Migrated", h.testMigrated)
	t.Run("Attempts", h.testAttempts)
	t.Run("Shutdown", h.testShutdown)
	t.Run("Remote", h.testRemote)
	t.Run("Check", h.testCheck)
	t.Run("Conformance", h.conformance)
	t.Run("Killed", h.testKilled)
	t.Run("Interrupted", h.testInterrupted)
}

// conformance runs the suite that every provider must pass. Without lists the cases that do not apply, with the reasons.
func (h *host) conformance(t *testing.T) {
	const (
		noLimits = "libvirt has neither quotas nor a rate limit"
		noGroups = "the agent filters on the machine"
	)
	misspellImage := func(w *provisionrv1.Wish) { w.Image = &provisionrv1.Image{Name: "debain-12-blank.img"} }
	const noImages = "it bakes no images"
	providertest.Run(t, providertest.Config{
		Name: "libvirt", New: h.startPlugin, Network: labNetwork(), Wish: smallWish(), Many: 10, Cloud: h.controls(t),
		Typos: []providertest.Typo{
			{Name: "an image", Nearest: blankImage, Change: misspellImage},
			{Name: "a network", Nearest: "machines", Change: func(w *provisionrv1.Wish) { w.Network.Spec.Id = "machine" }},
		},
		Without: map[providertest.Case]string{
			providertest.ResolveType: "there are no machine types", providertest.ResolveSpot: "there is no spot capacity",
			providertest.LateLaunch:       "a host remembers no deleted domain, so the servers delete a late one as an orphan",
			providertest.DuplicatesPruned: "a host holds one domain for each UUID",
			providertest.QuotaTyped:       noLimits, providertest.Throttling: noLimits, providertest.NoCallUnlimited: noLimits,
			providertest.FirewallConverges: noGroups, providertest.FirewallPlan: noGroups,
			providertest.FirewallDelete: noGroups, providertest.FirewallLost: noGroups,
			providertest.ImageLife: noImages, providertest.ImageIsolation: noImages, providertest.ImageFaults: noImages,
		},
	})
}

// controls returns the hooks with which the conformance suite injects faults and inspects the host.
func (h *host) controls(t *testing.T) providertest.Controls {
	removeBallast := func() {}
	// leaveRoomFor defines a ballast domain that takes all of the host's free memory, except enough for the given number of machines.
	leaveRoomFor := func(t *testing.T, machines int) {
		removeBallast()
		handles, _, err := h.api.ConnectListAllDomains(1, 0)
		check(t, err)
		used := len(handles) * guestMiB
		removeBallast = h.define(t, "provisionr-ballast", hostMiB-used-machines*guestMiB, "")
	}
	remote := h.serveSSH(t)
	return providertest.Controls{
		Capacity: leaveRoomFor, Quota: leaveRoomFor, Fill: h.defineMachines, Sent: h.launchedChoice,
		LoseResponse: func(_ *testing.T, op providertest.Op) {
			lost := map[providertest.Op]uint32{providertest.LaunchOp: domainCreate, providertest.TerminateOp: domainDestroy}[op]
			h.intercept(func(procedure uint32) action {
				if procedure != lost {
					return pass
				}
				lost = 0
				return dropResponse
			})
		},
		Fail: func(_ *testing.T, skip, calls int) {
			h.intercept(func(uint32) action {
				if skip--; skip >= 0 || calls == 0 {
					return pass
				}
				calls--
				return dropRequest
			})
		},
		Watch: func(_ *testing.T, f func()) func() {
			h.intercept(func(uint32) action { f(); return pass })
			return func() { h.intercept(nil) }
		},
		PowerOff: func(t *testing.T, cluster, machine string) {
			check(t, h.api.DomainDestroy(must(h.api.DomainLookupByUUID(namer(cluster).domainUUID(machine)))))
		},
		Leftover: func(t *testing.T, cluster, machine string) {
			h.addVolume(t, namer(cluster).volumeName(machine, seedVolume), nil)
		},
		NoCredentials: func(t *testing.T, cluster string) provider.Provider {
			return h.startPluginAt(t, cluster, remote.uri("/no/such/key", remote.knownHosts))
		},
		WrongCredentials: func(t *testing.T, cluster string) provider.Provider {
			return h.startPluginAt(t, cluster, remote.uri(remote.otherKey, remote.knownHosts))
		},
	}
}

// metadataXML returns the metadata element of a machine's domain.
func metadataXML(machine string) string {
	const text = `<metadata><provisionr xmlns='urn:provisionr' storagePool='default'><tag key='%s'>%s</tag></provisionr></metadata>`
	return fmt.Sprintf(text, provider.TagMachine, machine)
}

// defineMachines defines the domains of n stopped machines. It returns their IDs and a function that removes them.
func (h *host) defineMachines(t *testing.T, cluster string, n int) (ids []string, removeAll func()) {
	var undo []func()
	for range n {
		id := newID()
		ids = append(ids, id)
		undo = append(undo, h.define(t, id, guestMiB, "<uuid>"+namer(cluster).providerID(id)+"</uuid>"+metadataXML(id)))
	}
	return ids, func() {
		for _, undefine := range undo {
			undefine()
		}
	}
}

// launchedChoice reads the image and network that the only running domain has.
func (h *host) launchedChoice(t *testing.T, _ string) *provisionrv1.Choice {
	handles, _, err := h.api.ConnectListAllDomains(1, 0)
	check(t, err)
	var d libvirtxml.Domain
	check(t, d.Unmarshal(must(h.api.DomainGetXMLDesc(handles[0], 0))))
	return &provisionrv1.Choice{
		Image: filepath.Base(d.Devices.Disks[0].BackingStore.Source.File.File), Network: d.Devices.Interfaces[0].Source.Network.Network,
	}
}
