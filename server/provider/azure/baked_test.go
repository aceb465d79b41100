package azure

import (
	"slices"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/azuretest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// bakingPermissions are the additional permissions that the manual lists for baking, that is, capturing a configured machine as an
// image.
var bakingPermissions = []string{
	"Microsoft.Compute/images/delete", "Microsoft.Compute/images/read", "Microsoft.Compute/images/write",
	"Microsoft.Compute/virtualMachines/deallocate/action", "Microsoft.Compute/virtualMachines/generalize/action",
}

func TestBakingRejectsWhatManagedImagesDoNotSupport(t *testing.T) {
	for wantText, change := range map[string]func(*lab){
		"cannot be for arm64": func(l *lab) { l.wish.Hardware.Architecture = "arm64" },
		"disk controller":     func(l *lab) { l.wish.Hardware.Types = []string{"Standard_D2als_v6"} },
		"demands TrustedLaunch": func(l *lab) {
			l.wish.Image = &provisionrv1.Image{Id: l.Add("Microsoft.Compute/galleries/own/images/secure", map[string]any{
				"properties": map[string]any{
					"hyperVGeneration": "V2", "features": []any{map[string]any{"name": "SecurityType", "value": "TrustedLaunch"}},
				},
			})}
		},
	} {
		inLab(t, func(l *lab) {
			change(l)
			l.offer() // The same requirements are valid without baking.
			l.wish.Bakes = true
			l.wantResolveError(provider.Invalid, wantText)
		})
	}
}

// A machine launched from a baked image must name the marketplace plan of the image that the baking started from.
func TestBakedImageKeepsThePlanOfItsBase(t *testing.T) {
	inLab(t, func(l *lab) {
		l.AcceptTerms()
		l.wish.Os, l.wish.Bakes = &provisionrv1.OperatingSystem{Distribution: "rocky", Release: "9"}, true
		launch := func(id string) {
			_, err := l.p.Launch(l.t.Context(), provider.LaunchRequest{Request: &provisionrv1.LaunchRequest{
				MachineId: id, ClusterId: cluster, Attempt: 1, Slot: id, ForImage: l.wish.Bakes, Choice: l.offer().GetChoices()[0],
			}})
			l.must(err)
		}
		l.must(l.p.EnsureFirewall(l.t.Context(), provider.Firewall{Pool: l.wish.GetPool()}))
		launch("b-1")
		l.PowerOff(nameOf("b-1"))
		// The first call deallocates the VM, the second starts the image, and the third returns it.
		capture := provider.Capture{MachineID: "b-1", Key: "abc"}
		for range 2 {
			_, err := l.p.Capture(l.t.Context(), capture)
			time.Sleep(provider.AfterOf(err))
		}
		image, err := l.p.Capture(l.t.Context(), capture)
		l.must(err)
		l.wish = provider.WithImage(l.wish, image.GetId())
		l.wish.Bakes = false
		launch("m-1")
		l.wantEqual("plan", deref(deref(l.VMs()[nameOf("m-1")].Plan).Name), "9-base")
	})
}

func TestCheckIncludesBakingPermissions(t *testing.T) {
	inLab(t, func(l *lab) {
		always, documented := azuretest.Documented()
		l.wish.Network.Spec.HttpProxy, l.wish.Bakes = "http://proxy.test", true
		l.Allow(always...)
		l.wantEqual("missing", l.findings(missing), bakingPermissions)
		undocumented := func(action string) bool { return !slices.Contains(documented, action) }
		l.wantEqual("not in the manual", slices.ContainsFunc(bakingPermissions, undocumented), false)
	})
}
