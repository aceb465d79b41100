package vsphere

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25/types"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

func TestRunningCloneIsAdopted(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.CloneTime = 5 * time.Minute
		r := l.request(newWish())
		_, err := l.otherServer().Launch(l.withTimeout(time.Minute), r)
		l.wantError(err, provider.Unknown, "still being cloned")
		if all := l.list(); len(all) != 1 || all[0].State != provider.Starting {
			t.Errorf("during the clone the list has %v, want one instance in the state Starting", all)
		}
		if i := l.launch(r); i.State != provider.Running || len(l.Machines()) != 1 {
			t.Errorf("got %v of %d clones, want one that runs", i, len(l.Machines()))
		}
	})
}

// Another server launches the same machine just before this server's clone request arrives. The launch must use the existing VM.
func TestDuplicateNameMeansAdopt(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		r := l.request(newWish())
		var first provider.Instance
		l.beforeCall = func(method string) {
			if method == "CloneVM_Task" {
				l.beforeCall = func(string) {}
				first, _ = l.otherServer().Launch(t.Context(), r)
			}
		}
		if second := l.launch(r); second != first || len(l.Machines()) != 1 {
			t.Errorf("got %v of %d clones, want only %v", second, len(l.Machines()), first)
		}
	})
}

func TestTerminateWaitsForARunningClone(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.CloneTime = 5 * time.Minute
		r := l.request(newWish())
		_, _ = l.otherServer().Launch(l.withTimeout(time.Second), r)
		l.wantError(l.p.Terminate(l.withTimeout(time.Minute), "m-1", ""), provider.Unknown, "wait for its clone")
		l.must(l.p.Terminate(t.Context(), "m-1", ""))
		if m := l.machine("m-1"); !m.Destroyed || m.Booted {
			t.Errorf("destroyed: %t, booted: %t; want it destroyed without a boot", m.Destroyed, m.Booted)
		}
	})
}

func TestLaterAttemptReplacesAnEarlierClone(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		r := l.request(newWish())
		l.Inject("PowerOnVM_Task", &types.SystemError{}, 0, 1)
		_, err := l.p.Launch(t.Context(), r)
		l.wantError(err, provider.Unknown, "power on")
		r.Request.Attempt = 2
		l.launch(r)
		r.Request.Attempt = 1
		_, err = l.otherServer().Launch(t.Context(), r)
		l.wantError(err, provider.Unknown, "later attempt")
		if all, m := l.list(), l.machine("m-1"); len(all) != 1 || m.Extra[attemptKey] != "2" || !m.PoweredOn {
			t.Errorf("got %v of attempt %s, want one of attempt 2 that runs", all, m.Extra[attemptKey])
		}
	})
}

// A fault during a launch is classified, and the VM is destroyed unless the launch may succeed on a retry.
func TestFaultsOfALaunch(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for _, c := range []struct {
			method      string
			fault       types.BaseMethodFault
			wantKind    provider.ErrorKind
			wantText    string
			wantVMsLeft int
		}{
			{"CloneVM_Task", &types.NoPermission{PrivilegeId: "Network.Assign"}, provider.Unauthorized, "Network.Assign", 0},
			{"CloneVM_Task", &types.ManagedObjectNotFound{Obj: ref{Type: "ResourcePool"}}, provider.Invalid, "no longer exists", 0},
			{"ReconfigVM_Task", &types.NoDiskSpace{}, provider.QuotaExceeded, "free space", 0},
			{"PowerOnVM_Task", &types.InsufficientFailoverResourcesFault{}, provider.NoCapacity, "power on", 0},
			{"PowerOnVM_Task", &types.NumVirtualCpusNotSupported{}, provider.Invalid, "power on", 0},
			{"PowerOnVM_Task", &types.FileLocked{}, provider.Held, "power on", 1},
			{"PowerOnVM_Task", &types.InvalidHostState{}, provider.Unknown, "power on", 1},
		} {
			r := l.request(newWish())
			l.Inject(c.method, c.fault, 0, 0)
			_, err := l.p.Launch(t.Context(), r)
			l.wantError(err, c.wantKind, c.wantText)
			if all := l.list(); len(all) != c.wantVMsLeft {
				t.Errorf("%T left %v, want %d", c.fault, all, c.wantVMsLeft)
			}
			l.Inject(c.method, nil, 0, 0)
			l.must(l.p.Terminate(t.Context(), r.Request.GetMachineId(), ""))
		}
	})
}

// NoCapacity promises that no VM remains, so the error must be Unknown if the clone cannot be destroyed.
func TestRefusalThatLeavesACloneIsUnknown(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.Inject("PowerOnVM_Task", &types.InsufficientCpuResourcesFault{}, 0, 0)
		l.Inject("Destroy_Task", &types.SystemError{}, 0, 0)
		_, err := l.p.Launch(t.Context(), l.request(newWish()))
		l.wantError(err, provider.Unknown, "a refused launch is left")
	})
}

func TestAddressComesFromTheGuestsCard(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.BootTime = 2 * time.Minute
		r := l.request(newWish())
		_, err := l.p.Launch(l.withTimeout(time.Minute), r)
		l.wantError(err, provider.Unknown, "needs DHCP")
		if i := l.launch(r); !strings.HasPrefix(i.Address.String(), "10.88.") {
			t.Errorf("got %s, want a DHCP address in 10.88.0.0/16", i.Address)
		}
	})
}

func TestGuestInfoOfAManagedNetwork(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.BootTime = time.Hour
		r := l.request(newWish())
		r.Request.Address, r.Request.PrefixLength, r.Request.Gateway = "10.88.0.9", 16, "10.88.0.1"
		r.Request.DnsServers = []string{"10.88.0.2"}
		i, err := l.p.Launch(l.withTimeout(time.Minute), r)
		l.must(err)
		var cards []types.BaseVirtualEthernetCard
		l.withVM(i, func(vm *simulator.VirtualMachine) {
			cards = ofType[types.BaseVirtualEthernetCard](vm.Config.Hardware.Device)
		})
		if len(cards) != 1 || i.Address.String() != "10.88.0.9" {
			t.Fatalf("got %d cards and the address %s, want one and 10.88.0.9", len(cards), i.Address)
		}
		encode := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
		network := "version: 2\nethernets:\n  eth0:\n    match: {macaddress: '" + cards[0].GetVirtualEthernetCard().MacAddress + "'}\n" +
			"    set-name: eth0\n    dhcp4: false\n    dhcp6: false\n    accept-ra: false\n    addresses: ['10.88.0.9/16']\n" +
			"    routes:\n    - to: '0.0.0.0/0'\n      via: '10.88.0.1'\n    nameservers:\n      addresses: [\"10.88.0.2\"]\n"
		meta := "instance-id: 'm-1'\nlocal-hostname: 'db-1.provisionr.internal'\n" +
			"network: '" + encode(network) + "'\nnetwork.encoding: base64\n"
		for key, want := range map[string]string{
			"metadata": encode(meta), "metadata.encoding": "base64", "userdata": encode(string(r.UserData)), "userdata.encoding": "base64",
		} {
			if got := l.machine("m-1").Extra["guestinfo."+key]; got != want {
				t.Errorf("guestinfo.%s = %q, want %q", key, got, want)
			}
		}
	})
}

func TestHardwareOfAClone(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.AddTemplate(t, "ova", "ubuntu64Guest", func(spec *types.VirtualMachineConfigSpec) {
			spec.NumCPUs = 2
			spec.NumCoresPerSocket = new(int32(2))
			spec.VAppConfig = &types.VmConfigSpec{}
		})
		w := newWish()
		w.Image = &provisionrv1.Image{Name: "ova"}
		w.Network.Spec.Id = "VM Network"
		w.Hardware = &provisionrv1.Hardware{Cpus: 3, MemoryMib: 3001, DiskGib: 30}
		for n := range uint32(8) {
			w.Hardware.Disks = append(w.Hardware.Disks, &provisionrv1.Disk{SizeGib: n + 1, Keep: n == 6})
		}
		r := l.request(w)
		r.Request.Labels = map[string]string{"isolation.tools.copy.disable": "false"}
		l.withVM(l.launch(r), func(vm *simulator.VirtualMachine) {
			sizes := map[int32]int64{}
			for _, disk := range devices(vm.Config.Hardware.Device).disks() {
				sizes[unitOf(disk)] = disk.CapacityInBytes / gib
			}
			// Unit 7 is the SCSI controller's own, and memory is rounded up to a multiple of 4 MiB.
			if diff := cmp.Diff(map[int32]int64{0: 30, 1: 1, 2: 2, 3: 3, 4: 4, 5: 5, 6: 6, 8: 7, 9: 8}, sizes); diff != "" {
				t.Errorf("GiB by unit (-want +got):\n%s", diff)
			}
			if h := vm.Config.Hardware; h.NumCPU != 3 || h.MemoryMB != 3004 {
				t.Errorf("got %d processors and %d MiB, want 3 and 3004", h.NumCPU, h.MemoryMB)
			}
		})
		m := l.machine("m-1")
		if sent := m.Clone.Spec.Config; sent.VAppConfigRemoved == nil || sent.NumCoresPerSocket == nil {
			t.Error("the clone has the template's vApp properties or its cores per socket, want both reset")
		}
		if m.Extra["isolation.tools.copy.disable"] != "" || !strings.Contains(m.Clone.Spec.Config.Annotation, "copy.disable: false\n") {
			t.Error("want the label in the VM's annotation, and not in its extraConfig")
		}
	})
}

func TestConsoleIsTheEndOfTheSerialFile(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		i := l.launch(l.request(newWish()))
		if text, err := l.p.Console(t.Context(), "m-1", i.ProviderID); text != emptyConsoleHint {
			t.Errorf("got %q, %v, want the hint", text, err)
		}
		written := strings.Repeat("boot\n", provider.ConsoleLimit) + "login: "
		l.withDatastore(func(d *simulator.Datastore) {
			l.must(os.WriteFile(filepath.Join(d.Summary.Url, l.p.nameOf("db-1", "m-1"), consoleFile), []byte(written), 0o600))
		})
		l.ExpireSessions()
		if text, err := l.p.Console(t.Context(), "m-1", i.ProviderID); text != written[len(written)-provider.ConsoleLimit:] {
			t.Errorf("got %d bytes, %v, want the last %d", len(text), err, provider.ConsoleLimit)
		}
	})
}

func TestTemplateThatIsGoneIsInvalid(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		r := l.request(newWish())
		r.Request.Choice.Image = "00000000-0000-0000-0000-000000000000"
		_, err := l.p.Launch(t.Context(), r)
		l.wantError(err, provider.Invalid, "no template")
		// An ordinary VM is not accepted as a template either.
		vm := l.launch(l.request(newWish()))
		_, err = l.p.Resolve(t.Context(), provider.WithImage(newWish(), l.p.uuidOf(vm.MachineID)))
		l.wantError(err, provider.Invalid, "convert it to a template")
	})
}
