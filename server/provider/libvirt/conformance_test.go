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

// TestLibvirtd shares one daemon, whose start takes seconds.
func TestLibvirtd(t *testing.T) {
	h := newHost(t)
	t.Run("Images", h.images)
	t.Run("Strangers", h.strangers)
	t.Run("Migrated", h.migrated)
	t.Run("Attempts", h.attempts)
	t.Run("Shutdown", h.shutdown)
	t.Run("Remote", h.remote)
	t.Run("Check", h.findings)
	t.Run("Conformance", h.conformance)
	t.Run("Killed", h.killed)
}

func (h *host) conformance(t *testing.T) {
	const (
		noLimits = "libvirt has neither quotas nor a rate limit"
		noGroups = "the agent filters on the machine"
	)
	misspellImage := func(w *provisionrv1.Wish) { w.Image = &provisionrv1.Image{Name: "debain-12-blank.img"} }
	const noImages = "it bakes no images"
	providertest.Run(t, providertest.Config{
		Name: "libvirt", New: h.start, Network: labNetwork(), Wish: smallWish(), Many: 10, Cloud: h.controls(t),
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

func (h *host) controls(t *testing.T) providertest.Controls {
	removeBallast := func() {}
	room := func(t *testing.T, more int) {
		removeBallast()
		handles, _, err := h.api.ConnectListAllDomains(1, 0)
		check(t, err)
		used := len(handles) * guestMiB
		removeBallast = h.define(t, "provisionr-ballast", hostMiB-used-more*guestMiB, "")
	}
	remote := h.serveSSH(t)
	return providertest.Controls{
		Capacity: room, Quota: room, Fill: h.fill, Sent: h.sent,
		LoseResponse: func(_ *testing.T, op providertest.Op) {
			lost := map[providertest.Op]uint32{providertest.LaunchOp: domainCreate, providertest.TerminateOp: domainDestroy}[op]
			h.set(func(procedure uint32) fate {
				if procedure != lost {
					return pass
				}
				lost = 0
				return lose
			})
		},
		Fail: func(_ *testing.T, skip, calls int) {
			h.set(func(uint32) fate {
				if skip--; skip >= 0 || calls == 0 {
					return pass
				}
				calls--
				return drop
			})
		},
		Watch: func(_ *testing.T, f func()) func() {
			h.set(func(uint32) fate { f(); return pass })
			return func() { h.set(nil) }
		},
		PowerOff: func(t *testing.T, cluster, machine string) {
			check(t, h.api.DomainDestroy(must(h.api.DomainLookupByUUID(names(cluster).domainUUID(machine)))))
		},
		Leftover: func(t *testing.T, cluster, machine string) {
			h.addVolume(t, names(cluster).volumeName(machine, seedVolume), nil)
		},
		NoCredentials: func(t *testing.T, cluster string) provider.Provider {
			return h.startAt(t, cluster, remote.uri("/no/such/key", remote.knownHosts))
		},
		WrongCredentials: func(t *testing.T, cluster string) provider.Provider {
			return h.startAt(t, cluster, remote.uri(remote.otherKey, remote.knownHosts))
		},
	}
}

// tagged is the metadata of a machine's domain.
func tagged(machine string) string {
	const text = `<metadata><provisionr xmlns='urn:provisionr' storagePool='default'><tag key='%s'>%s</tag></provisionr></metadata>`
	return fmt.Sprintf(text, provider.TagMachine, machine)
}

func (h *host) fill(t *testing.T, cluster string, n int) (ids []string, empty func()) {
	var undo []func()
	for range n {
		id := newID()
		ids = append(ids, id)
		undo = append(undo, h.define(t, id, guestMiB, "<uuid>"+names(cluster).providerID(id)+"</uuid>"+tagged(id)))
	}
	return ids, func() {
		for _, undefine := range undo {
			undefine()
		}
	}
}

// sent reads the image and network that the only running domain has.
func (h *host) sent(t *testing.T, _ string) *provisionrv1.Choice {
	handles, _, err := h.api.ConnectListAllDomains(1, 0)
	check(t, err)
	var d libvirtxml.Domain
	check(t, d.Unmarshal(must(h.api.DomainGetXMLDesc(handles[0], 0))))
	return &provisionrv1.Choice{
		Image: filepath.Base(d.Devices.Disks[0].BackingStore.Source.File.File), Network: d.Devices.Interfaces[0].Source.Network.Network,
	}
}
