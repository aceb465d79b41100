package azure

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9"
	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12"
	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/e2e/support/azuretest"
	"github.com/provisionr/provisionr/internal/api/permissions"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

const cluster, machine = "c1", "m-one"

// lab is a test fixture: a fake Azure, a provider that uses it, and the requirements (wish) of a pool with one machine.
type lab struct {
	fakeCloud
	t    *testing.T
	p    *Provider
	wish *provisionrv1.Wish
}

// inLab runs a test in virtual time. The fake grants all permissions that the manual documents.
func inLab(t *testing.T, test func(l *lab)) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeCloud(t)
		_, all := azuretest.Documented()
		w.Allow(all...)
		test(&lab{w, t, w.open(t, cluster, goodToken), &provisionrv1.Wish{
			ClusterId: cluster, Pool: "web", Count: 1, Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"},
			Hardware: &provisionrv1.Hardware{Cpus: 2}, Placement: &provisionrv1.Placement{},
			Network: &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{}},
		}})
	})
}

func (l *lab) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *lab) wantEqual(what string, got, want any) {
	l.t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		l.t.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

func (l *lab) wantError(err error, kind provider.ErrorKind, text string) {
	l.t.Helper()
	if provider.KindOf(err) != kind || !strings.Contains(err.Error(), text) || !strings.HasPrefix(err.Error(), "azure: ") {
		l.t.Errorf("got %v (%s), want %s with %q", err, provider.KindOf(err), kind, text)
	}
}

func (l *lab) offer() *provisionrv1.Offer {
	l.t.Helper()
	offer, err := l.p.Resolve(l.t.Context(), l.wish)
	l.must(err)
	return offer
}

func (l *lab) wantResolveError(kind provider.ErrorKind, text string) {
	l.t.Helper()
	_, err := l.p.Resolve(l.t.Context(), l.wish)
	l.wantError(err, kind, text)
}

// launch makes a launch attempt. Attempt n uses the nth choice of the offer, wrapping around. kept lists the numbers of the kept disks.
func (l *lab) launch(id string, attempt uint32, kept ...uint32) error {
	l.t.Helper()
	choices := l.offer().GetChoices()
	_, err := l.p.Launch(l.t.Context(), provider.LaunchRequest{UserData: []byte("token"), Request: &provisionrv1.LaunchRequest{
		MachineId: id, ClusterId: cluster, Pool: "web", Slot: "web-1", Attempt: attempt, Choice: choices[int(attempt-1)%len(choices)],
		Hardware: l.wish.Hardware, Placement: l.wish.Placement, KeptDisks: kept,
		Labels: map[string]string{"example.com/team": "a", "Team": "b", "team": "c", "Provisionr-Machine": "m-other"},
	}})
	return err
}

// states returns each machine's state from List, after waiting for caches and eventually consistent lists to catch up.
func (l *lab) states() map[string]provider.State {
	l.t.Helper()
	time.Sleep(sweepEvery)
	all := map[string]provider.State{}
	for i, err := range l.p.List(l.t.Context()) {
		l.must(err)
		all[i.MachineID] = i.State
	}
	return all
}

// When a zone has no capacity, the next attempt succeeds without delay and reuses the interface, whether Azure rejected the first VM at
// once or after accepting it.
func TestNextChoiceLaunchesPromptlyAfterNoCapacity(t *testing.T) {
	for _, atOnce := range []bool{true, false} {
		inLab(t, func(l *lab) {
			l.wish.Placement.PublicAddress = true
			l.wish.Hardware.Disks = []*provisionrv1.Disk{{SizeGib: 10}, {SizeGib: 10, Keep: true}}
			l.SellOut("1", atOnce)
			began := time.Now()
			l.wantError(l.launch(machine, 1, 2), provider.NoCapacity, "zone")
			l.wantEqual("left by the refusal", l.Unused(), []string{"interface pv-one"})
			l.must(l.launch(machine, 2, 2))
			if took := time.Since(began); took > 15*time.Second {
				l.t.Errorf("the second choice ran after %s, want at most 15s", took)
			}
			l.wantEqual("left by both attempts", l.Unused(), []string(nil))
			l.wantEqual("listed", l.states(), map[string]provider.State{machine: provider.Running})
		})
	}
}

func TestListHasThePublicAddress(t *testing.T) {
	inLab(t, func(l *lab) {
		l.wish.Placement.PublicAddress = true
		l.must(l.launch(machine, 1))
		time.Sleep(sweepEvery)
		var public []bool
		for i, err := range l.p.List(l.t.Context()) {
			l.must(err)
			public = append(public, i.Public.Is4() && i.Public != i.Address)
		}
		l.wantEqual("has a public address", public, []bool{true})
	})
}

func TestReservedInterfaceIsRemovedLater(t *testing.T) {
	inLab(t, func(l *lab) {
		l.wish.Placement.PublicAddress = true
		l.SellOut("1", false)
		l.wantError(l.launch(machine, 1), provider.NoCapacity, "ZonalAllocationFailed")
		l.wantError(l.p.Terminate(l.t.Context(), machine, ""), provider.Held, "180 seconds")
		l.wantEqual("listed", l.states(), map[string]provider.State{machine: provider.Stopped})
		time.Sleep(azuretest.Reserved)
		l.must(l.p.Terminate(l.t.Context(), machine, ""))
		l.wantEqual("left", l.Unused(), []string(nil))
	})
}

// The fake records a violation, which fails the test, if the provider exceeds the rate limit of a VM.
func TestManyFailedLaunchesStayWithinPerVMRateLimit(t *testing.T) {
	inLab(t, func(l *lab) {
		for _, zone := range []string{"1", "2", "3"} {
			l.SellOut(zone, false)
		}
		for attempt := range uint32(16) {
			l.wantError(l.launch(machine, attempt+1), provider.NoCapacity, "")
		}
		l.wantEqual("left", l.Unused(), []string{"interface pv-one"})
	})
}

func TestOnlyALaterAttemptReplacesAVM(t *testing.T) {
	inLab(t, func(l *lab) {
		l.must(l.launch(machine, 1))
		began := time.Now()
		l.must(l.launch(machine, 2))
		l.wantEqual("waited for delete requests in flight", time.Since(began) > settleWindow, true)
		l.wantError(l.launch(machine, 1), provider.Unknown, "a later attempt")
		l.wantEqual("attempt of the VM", *l.VMs()["pv-one"].Tags[tagAttempt], "2")
	})
}

func TestLaunchPassesOptionsToAzure(t *testing.T) {
	inLab(t, func(l *lab) {
		l.wish.Spot = &provisionrv1.Spot{MaxPrice: "0.05"}
		l.wish.Hardware.DiskGib = 20
		l.wish.Hardware.Disks = []*provisionrv1.Disk{{SizeGib: 10, Keep: true}, {SizeGib: 11}}
		l.wish.Placement.Group, l.wish.Placement.Identity = "near", "app"
		l.wantResolveError(provider.Invalid, "placement.group near")
		group, identity := l.Add(proximityType+"/near", struct{}{}), l.Add(identityType+"/app", struct{}{})
		l.must(l.launch(machine, 1, 1))
		vm := l.VMs()["pv-one"]
		p, luns := vm.Properties, map[int32]string{}
		for _, d := range p.StorageProfile.DataDisks {
			luns[*d.Lun] = string(*d.DeleteOption)
		}
		l.wantEqual("LUNs", luns, map[int32]string{0: "Detach", 1: "Delete"})
		l.wantEqual("custom data", *p.OSProfile.CustomData, base64.StdEncoding.EncodeToString([]byte("token")))
		l.wantEqual("spot", []any{string(*p.EvictionPolicy), *p.BillingProfile.MaxPrice}, []any{"Delete", 0.05})
		l.wantEqual("placement", []any{*p.ProximityPlacementGroup.ID, vm.Identity.UserAssignedIdentities[identity] != nil}, []any{group, true})
		l.wantEqual("labels", []string{tag(vm.Tags, "example.com_team"), tag(vm.Tags, "team"), tag(vm.Tags, provider.TagMachine)},
			[]string{"a", "c", machine})
		console, err := l.p.Console(l.t.Context(), machine, "")
		l.must(err)
		l.wantEqual("console", console, "web-1 login: ")
	})
}

func TestEvictionLeavesOnlyKeptDisks(t *testing.T) {
	inLab(t, func(l *lab) {
		l.wish.Spot = &provisionrv1.Spot{}
		l.wish.Placement.PublicAddress = true
		l.wish.Hardware.RootDisk = &provisionrv1.Disk{Keep: true}
		l.wish.Hardware.Disks = []*provisionrv1.Disk{{SizeGib: 10}, {SizeGib: 10, Keep: true, Type: "Premium_ZRS"}}
		l.must(l.launch(machine, 1, 2))
		l.Evict("pv-one")
		l.wantEqual("listed", l.states(), map[string]provider.State{})
		l.must(l.p.Terminate(l.t.Context(), machine, ""))
		disks, err := l.p.KeptDisks(l.t.Context(), "web-1")
		l.must(err)
		zones := map[uint32]string{}
		for _, d := range disks {
			zones[d.GetNumber()] = d.GetZone()
		}
		l.wantEqual("zones of the kept disks", zones, map[uint32]string{0: "1", 2: ""})
		l.wantEqual("left", len(l.Unused()), 2)
	})
}

func TestAttachedDiskCannotGrowBeyondFourTiB(t *testing.T) {
	inLab(t, func(l *lab) {
		l.wish.Hardware.Disks = []*provisionrv1.Disk{{SizeGib: 10, Keep: true}}
		l.must(l.launch(machine, 1, 1))
		disks, err := l.p.KeptDisks(l.t.Context(), "web-1")
		l.must(err)
		err = l.p.GrowKeptDisk(l.t.Context(), disks[0].GetId(), 4097)
		if provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), growDetachedHint) {
			t.Errorf("got %v, want %s with the remedy", err, provider.Invalid)
		}
	})
}

func diskWithTags(tags map[string]string) armcompute.Disk {
	return armcompute.Disk{
		Tags: tagsOf(tags), SKU: &armcompute.DiskSKU{Name: new(armcompute.DiskStorageAccountTypesStandardSSDZRS)},
		Properties: &armcompute.DiskProperties{DiskSizeGB: new(int32(10))},
	}
}

func TestLeftoverDiskIsDeletedButNotACopy(t *testing.T) {
	inLab(t, func(l *lab) {
		tags := map[string]string{provider.TagCluster: cluster, provider.TagMachine: machine}
		l.AddDisk("pv-one_OsDisk_1_0f", diskWithTags(tags))
		l.AddDisk("copy", diskWithTags(tags))
		l.wantEqual("listed", l.states(), map[string]provider.State{machine: provider.Stopped})
		l.must(l.p.Terminate(l.t.Context(), machine, ""))
		err := l.p.DeleteKeptDisk(l.t.Context(), "copy")
		l.wantEqual("refusal", fmt.Sprint(provider.KindOf(err), ": ", err), `invalid: "copy" is not a kept disk of this cluster`)
		l.wantEqual("left", l.Unused(), []string{"disk copy"})
		l.wantEqual("listed", l.states(), map[string]provider.State{})
	})
}

func TestListMapsPowerStates(t *testing.T) {
	inLab(t, func(l *lab) {
		l.must(l.launch(machine, 1))
		for power, want := range map[string]provider.State{"stopped": provider.Stopped, "deallocated": provider.Stopped, "": provider.Running} {
			l.ChangeVM("pv-one", func(vm *azuretest.VM) { vm.Power = power })
			l.wantEqual("with power "+power, l.states()[machine], want)
		}
		l.ChangeVM("pv-one", func(vm *azuretest.VM) { vm.Location = new("northeurope") })
		l.wantEqual("VMs of another region", l.states()[machine], provider.Stopped) // only its interface is here
	})
}

func TestDefaultImages(t *testing.T) {
	inLab(t, func(l *lab) {
		l.wish.Os = &provisionrv1.OperatingSystem{Distribution: "rocky", Release: "9"}
		l.wantResolveError(provider.Invalid, "az vm image terms accept --publisher resf --offer rockylinux-x86_64 --plan 9-base")
		l.AcceptTerms()
		l.wish.Hardware.DiskGib = 40
		for _, os := range []string{"debian 11", "debian 13", "ubuntu 22.04", "ubuntu 24.04", "rocky 9", "almalinux 9", "rhel 9"} {
			l.wish.Os.Distribution, l.wish.Os.Release, _ = strings.Cut(os, " ")
			l.wantEqual(os+" has the newest version", strings.HasSuffix(l.offer().Choices[0].Image, ":"+azuretest.NewVersion), true)
			l.must(l.launch("m-"+l.wish.Os.Distribution+l.wish.Os.Release, 1))
		}
		l.wish.Os.Distribution = "amzn"
		l.wantResolveError(provider.Invalid, "set image.id")
	})
}

func TestImageByID(t *testing.T) {
	inLab(t, func(l *lab) {
		const definition = "Microsoft.Compute/galleries/g/images/base"
		l.Add(definition, json.RawMessage(`{"properties": {"osType": "Linux", "hyperVGeneration": "V2"}}`))
		version := l.Add(definition+"/versions/1.0.0", json.RawMessage(`{"properties": {"storageProfile": {"osDiskImage": {"sizeInGB": 8}}}}`))
		l.wish.Image, l.wish.Hardware.DiskGib = &provisionrv1.Image{Id: version}, 10
		l.must(l.launch(machine, 1))
		storage := l.VMs()["pv-one"].Properties.StorageProfile
		l.wantEqual("image and root disk", []any{*storage.ImageReference.ID, *storage.OSDisk.DiskSizeGB}, []any{version, int32(10)})
		for id, wantText := range map[string]string{version + "1": "there is no image", "a:b:c:latest": "there is no image", "../x": "neither"} {
			l.wish.Image.Id = id
			l.wantResolveError(provider.Invalid, wantText)
		}
	})
}

func TestResolveOffersSmallestUsableSizes(t *testing.T) {
	inLab(t, func(l *lab) {
		offered := func() (all []string) {
			for _, c := range l.offer().GetChoices() {
				all = append(all, strings.TrimPrefix(c.GetType(), "Standard_")+"/"+c.GetZone())
			}
			return all
		}
		l.wish.Placement.Zones = []string{"3", "1"}
		l.wantEqual("smallest open sizes", offered(), []string{"D2als_v6/3", "D2als_v6/1", "D2as_v5/1", "D2s_v5/3", "D2s_v5/1"})
		// The Debian 11 image does not support NVMe, which rules out the v6 size.
		l.wish.Os.Release = "11"
		l.SetQuota("standardDSv5Family", 0)
		l.wantEqual("without NVMe and a family's quota", offered(), []string{"D2as_v5/1"})
		l.SetQuota("standardDASv5Family", 1)
		l.wantResolveError(provider.QuotaExceeded, "standardDASv5Family")
		for size, wantText := range map[string]string{"A2_v2": "generation V2", "D2als_v6": "disk controller", "D2ls_v5": "does not offer"} {
			l.wish.Hardware.Types = []string{"Standard_" + size}
			l.wantResolveError(provider.Invalid, wantText)
		}
	})
}

// findings runs Check and returns the sorted subjects of the findings with the given outcome.
func (l *lab) findings(outcome provisionrv1.ProviderFinding_Outcome) (subjects []string) {
	for _, f := range l.p.Check(l.t.Context(), l.wish, nil) {
		if f.GetOutcome() == outcome {
			subjects = append(subjects, f.GetSubject())
		}
	}
	slices.Sort(subjects)
	return subjects
}

const missing = provisionrv1.ProviderFinding_OUTCOME_MISSING

func TestMissingOutboundRouteIsReported(t *testing.T) {
	type subnet = armnetwork.SubnetPropertiesFormat
	route := func(hop string) func(*lab, *subnet) {
		return func(l *lab, s *subnet) {
			s.RouteTable = &armnetwork.RouteTable{ID: new(l.p.idOf("Microsoft.Network/routeTables", hop))}
		}
	}
	for name, c := range map[string]struct {
		change      func(*lab, *subnet)
		wantNoRoute bool
	}{
		"new network":    {func(*lab, *subnet) {}, true},
		"old network":    {func(_ *lab, s *subnet) { s.DefaultOutboundAccess = nil }, false},
		"NAT gateway":    {func(_ *lab, s *subnet) { s.NatGateway = &armnetwork.SubResource{} }, false},
		"public address": {func(l *lab, _ *subnet) { l.wish.Placement.PublicAddress = true }, false},
		"proxy":          {func(l *lab, _ *subnet) { l.wish.Network.Spec.HttpProxy = "http://proxy.test" }, false},
		"appliance":      {route("VirtualAppliance"), false},
		"black hole":     {route("None"), true},
	} {
		inLab(t, func(l *lab) {
			for _, hop := range []string{"VirtualAppliance", "None"} {
				l.Add("Microsoft.Network/routeTables/"+hop,
					json.RawMessage(`{"properties": {"routes": [{"properties": {"addressPrefix": "0.0.0.0/0", "nextHopType": "`+hop+`"}}]}}`))
			}
			l.ChangeSubnet(func(s *subnet) { c.change(l, s) })
			l.wantEqual(name+": warned", len(l.offer().GetWarnings()) > 0, c.wantNoRoute)
			l.wantEqual(name+": reported", slices.Contains(l.findings(missing), "packages"), c.wantNoRoute)
		})
	}
}

func TestCheckNamesWhatIsMissing(t *testing.T) {
	inLab(t, func(l *lab) {
		always, _ := azuretest.Documented()
		l.wish.Network.Spec.HttpProxy = "http://proxy.test"
		l.Allow("Microsoft.Storage/*")
		l.wantEqual("with no permission", l.findings(missing), slices.Sorted(slices.Values(always)))
		l.Allow(always...)
		l.wantEqual("with the documented permissions", l.findings(missing), []string(nil))
		l.wantEqual("unknown", l.findings(provisionrv1.ProviderFinding_OUTCOME_UNKNOWN), []string(nil))
		l.Allow("*/read", "microsoft.compute/*", "Microsoft.Network/*")
		l.wish.Placement.PublicAddress = true
		l.SetQuota("cores", 1)
		l.SetQuota("PublicIPAddresses", 0)
		l.wantEqual("without quota", l.findings(missing), []string{"PublicIPAddresses", "cores"})
	})
}

func TestCheckIncludesLoadBalancerPermissions(t *testing.T) {
	inLab(t, func(l *lab) {
		l.wish.Network.Spec.HttpProxy = "http://proxy.test"
		l.wish.LoadBalancers = []*provisionrv1.LoadBalancer{{Name: "web/pool"}}
		l.Allow("Microsoft.Storage/*")
		l.wantEqual("missing", l.findings(missing), permissions.Azure.With("load-balancers").Names())
	})
}

func TestManuallyAddedRuleIsReportedAndRemoved(t *testing.T) {
	inLab(t, func(l *lab) {
		f := provider.Firewall{Pool: "web", Rules: []provider.FirewallRule{{Protocol: "112", Pool: "web"}}}
		l.must(l.p.EnsureFirewall(l.t.Context(), f))
		l.AddRule(groupName(cluster, "web"), manualRule("VirtualNetwork", "*"))
		// The first plan removes the rule. After EnsureFirewall, the second plan is empty.
		for _, want := range [][]string{{"- allow inbound tcp from virtualnetwork port * to * port * at priority 1500"}, nil} {
			plan, err := l.p.PlanFirewall(l.t.Context(), f)
			l.must(err)
			l.wantEqual("plan", plan.Lines(), want)
			l.must(l.p.EnsureFirewall(l.t.Context(), f))
		}
		f.Rules = make([]provider.FirewallRule, 995)
		l.wantError(l.p.EnsureFirewall(l.t.Context(), f), provider.Invalid, "room for 994")
	})
}

func TestEmptyResponseIsNotTakenAsAbsence(t *testing.T) {
	inLab(t, func(l *lab) {
		l.gate.Next = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("{}")) })
		var last error
		for _, last = range l.p.List(l.t.Context()) {
		}
		l.wantError(last, provider.Unknown, "no list")
		l.wantError(l.p.Terminate(l.t.Context(), machine, ""), provider.Unknown, "empty")
	})
}

func TestCredentialsNeedTLS(t *testing.T) {
	spec := azuretest.Spec("http://azure.test")
	spec.Unauthenticated = false
	if _, err := New(Config{ClusterID: cluster, Spec: spec, Credential: token(goodToken)}); provider.KindOf(err) != provider.Invalid {
		t.Errorf("got %v, want Invalid", err)
	}
}

func FuzzRefusal(f *testing.F) {
	f.Add(409, "OperationNotAllowed", []byte(`{"error": {"message": "over\nthe quota", "details": [{"message": "x"}]}}`))
	f.Add(503, "NotFound", []byte("<html>"))
	f.Fuzz(func(t *testing.T, status int, code string, body []byte) {
		err := errorFromResponse("act", status, code, messageOf(body))
		badMessage := strings.Contains(err.Message, "\n") || len(err.Message) > 2*maxMessage
		badKind := status >= 500 && err.Kind != provider.Unknown
		if badMessage || badKind {
			t.Errorf("status %d gave %s: %q, want one short line, and Unknown for a server error", status, err.Kind, err.Message)
		}
	})
}

func TestDeallocatedVMStartsOnceThereIsRoom(t *testing.T) {
	inLab(t, func(l *lab) {
		l.must(l.launch(machine, 1))
		l.ChangeVM(nameOf(machine), func(vm *azuretest.VM) { vm.Power = "deallocated" })
		l.SetCapacity(0)
		l.wantError(l.p.Start(l.t.Context(), machine, ""), provider.NoCapacity, "start VM")
		l.SetCapacity(1)
		l.must(l.p.Start(l.t.Context(), machine, ""))
		l.wantEqual("power", l.VMs()[nameOf(machine)].Power, "running")
	})
}
