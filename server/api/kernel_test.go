package api

import (
	"fmt"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Containers of the provider "local" share the host's kernel, so both Plan and Apply refuse host-wide settings, and suggest qemu.
func TestSharedKernel(t *testing.T) {
	c := newCluster(t)
	api := provisionrv1.NewManifestServiceClient(c.dialAs(operator))
	for field, change := range map[string]func(*provisionrv1.PoolSpec){
		`spec.sysctl["vm.swappiness"]`: func(s *provisionrv1.PoolSpec) { s.Sysctl = map[string]string{"vm.swappiness": "1"} },
		"spec.modules":                 func(s *provisionrv1.PoolSpec) { s.Modules = []*provisionrv1.KernelModule{{Name: "br_netfilter"}} },
		"spec.swap":                    func(s *provisionrv1.PoolSpec) { s.Swap = &provisionrv1.Swap{SizeMib: 64} },
		"spec.filesystems": func(s *provisionrv1.PoolSpec) {
			s.Filesystems = []*provisionrv1.Filesystem{{Path: "/data", Device: "/dev/sdz"}}
		},
		"spec.osPolicy.selinux":  func(s *provisionrv1.PoolSpec) { s.OsPolicy = &provisionrv1.OsPolicy{Selinux: "enforcing"} },
		"spec.osPolicy.apparmor": func(s *provisionrv1.PoolSpec) { s.OsPolicy = &provisionrv1.OsPolicy{Apparmor: "disabled"} },
	} {
		o := pool("web", 1)
		o.GetPool().Spec.Provider = "local"
		change(o.GetPool().Spec)
		objects := []*provisionrv1.Object{o}
		plan, err := api.Plan(t.Context(), &provisionrv1.PlanRequest{Objects: objects})
		if text := fmt.Sprint(err, plan); !strings.Contains(text, field) || !strings.Contains(text, "qemu") {
			t.Errorf("%s: plan = %s, want an error that names the field and qemu", field, text)
		}
		_, err = api.Apply(t.Context(), &provisionrv1.ApplyRequest{Objects: objects})
		if !errs.Is(errs.FromRPC(err), errs.Invalid) || !strings.Contains(err.Error(), field) || !strings.Contains(err.Error(), "qemu") {
			t.Errorf("%s: apply = %v, want an Invalid error that names the field and qemu", field, err)
		}
	}
	if c.store.Read().Pool("web") != nil {
		t.Error("the refused pool was created")
	}
	// A virtual machine has its own kernel, so it may have such settings.
	c.addCloud("amazon", &fakeCloud{offer: sampleOffer()})
	vms := poolAt("far", 1, "amazon")
	vms.GetPool().Spec.Modules = []*provisionrv1.KernelModule{{Name: "br_netfilter"}}
	vms.GetPool().Spec.OsPolicy = &provisionrv1.OsPolicy{Reboot: "coordinated"}
	_, err := api.Apply(t.Context(), &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{vms}})
	c.must(err)
	// A container may have settings that affect only itself.
	containers := pool("near", 1)
	containers.GetPool().Spec.Provider = "local"
	containers.GetPool().Spec.Sysctl = map[string]string{"net.ipv4.ip_forward": "1"}
	containers.GetPool().Spec.OsPolicy = &provisionrv1.OsPolicy{UnattendedUpgrades: "security", Reboot: "coordinated"}
	plan, err := api.Plan(t.Context(), &provisionrv1.PlanRequest{Objects: []*provisionrv1.Object{containers}})
	c.must(err)
	if text := fmt.Sprint(plan.Changes[0].Errors); strings.Contains(text, "kernel") {
		t.Errorf("errors = %s, want none about the kernel", text)
	}
}

// With SkipInContainers, a host-wide sysctl is dropped for containers instead of being refused.
func TestSkipInContainers(t *testing.T) {
	c := newCluster(t)
	c.addCloud("amazon", &fakeCloud{offer: sampleOffer()})
	for provider, want := range map[string]int{"local": 1, "amazon": 2} {
		o := poolAt("on-"+provider, 1, provider)
		o.GetPool().Spec.SkipInContainers = true
		o.GetPool().Spec.Sysctl = map[string]string{"vm.swappiness": "1", "net.ipv4.ip_forward": "1"}
		_, err := provisionrv1.NewManifestServiceClient(c.dialAs(operator)).Apply(t.Context(), &provisionrv1.ApplyRequest{
			Objects: []*provisionrv1.Object{o},
		})
		c.must(err)
		if got := c.store.Read().Pool("on-" + provider).GetSpec().GetSysctl(); len(got) != want {
			t.Errorf("sysctls at %s = %v, want %d of them", provider, got, want)
		}
	}
}
