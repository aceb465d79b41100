package vsphere

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	vim "github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/provisionr/provisionr/e2e/support/vspheretest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

func (l *lab) wantOneFreeDisk() {
	l.t.Helper()
	if disks := l.keptDisks(); len(disks) != 1 || disks[0].GetMachine() != "" {
		l.t.Fatalf("got the kept disks %v, want one that is not attached", disks)
	}
}

func TestKeptDiskSurvivesEveryInterruptedTermination(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		// Fail every request after the first n, for growing n, until Terminate completes without reaching the failures.
		for n, completed := 0, false; !completed; n++ {
			i := l.launch(l.request(wishWithKeptDisk()))
			l.gate.Controls().Fail(t, n, -1)
			completed = l.p.Terminate(t.Context(), i.MachineID, i.ProviderID) == nil
			l.gate.Controls().Fail(t, 0, 0)
			l.must(l.p.Terminate(t.Context(), i.MachineID, i.ProviderID))
			l.wantOneFreeDisk()
		}
	})
}

// A former leader's request to attach a kept disk arrives after Terminate last read the VM, just before the VM is destroyed. The
// request must fail, or the disk would be destroyed too.
func TestLateAttachmentCannotDestroyAKeptDisk(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		// m-1 leaves a detached kept disk.
		l.must(l.p.Terminate(t.Context(), l.launch(l.request(wishWithKeptDisk())).MachineID, ""))
		// Another server launches m-2, and its request to attach the disk is blocked.
		r := l.request(wishWithKeptDisk())
		blocked, release := make(chan struct{}), make(chan struct{})
		l.beforeCall = func(method string) {
			if method == "ReconfigVM_Task" {
				blocked <- struct{}{}
				<-release
			}
		}
		launched := make(chan error)
		go func() {
			_, err := l.otherServer().Launch(t.Context(), r)
			launched <- err
		}()
		<-blocked
		// Terminate m-2, and let the blocked request through just before the VM is destroyed.
		l.beforeCall = func(method string) {
			if method == "Destroy_Task" {
				close(release)
				time.Sleep(50 * time.Millisecond)
			}
		}
		l.must(l.p.Terminate(t.Context(), "m-2", ""))
		l.wantError(<-launched, provider.Unknown, "disappeared")
		l.wantOneFreeDisk()
	})
}

func TestOnlyGuestWithKeptDisksIsShutDownGracefully(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for _, c := range []struct {
			wish  *provisionrv1.Wish
			fault types.BaseMethodFault
			want  []string
		}{
			{newWish(), nil, []string{"PowerOffVM_Task"}},
			{wishWithKeptDisk(), nil, []string{"ShutdownGuest"}},
			{wishWithKeptDisk(), &types.ToolsUnavailable{}, []string{"ShutdownGuest", "PowerOffVM_Task"}},
		} {
			i := l.launch(l.request(c.wish))
			l.Inject("ShutdownGuest", c.fault, 0, 0)
			var got []string
			l.beforeCall = func(method string) {
				if method == "ShutdownGuest" || method == "PowerOffVM_Task" {
					got = append(got, method)
				}
			}
			l.must(l.p.Terminate(t.Context(), i.MachineID, i.ProviderID))
			if !slices.Equal(got, c.want) {
				t.Errorf("got %v, want %v", got, c.want)
			}
		}
	})
}

func TestDirectoryRemainsOnlyIfConsoleFileCannotBeDeleted(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for _, fault := range []types.BaseMethodFault{nil, &types.NoPermission{}} {
			id := l.launch(l.request(newWish())).MachineID
			l.Inject("DeleteDatastoreFile_Task", fault, 0, 0)
			l.must(l.p.Terminate(t.Context(), id, ""))
			l.withDatastore(func(d *simulator.Datastore) {
				_, err := os.Stat(filepath.Join(d.Summary.Url, l.p.nameOf("db-1", id)))
				if left := err == nil; left != (fault != nil) {
					t.Errorf("with the fault %T, directory exists = %t, want %t", fault, left, !left)
				}
			})
		}
	})
}

func TestMachineWhoseKeptDiskIsInDangerIsNotDestroyed(t *testing.T) {
	for wantText, change := range map[string]func(*simulator.VirtualMachine){
		"move it back to provisionr-c1/db-1-disk-1.vmdk": func(vm *simulator.VirtualMachine) {
			backing := devices(vm.Config.Hardware.Device).dataDisk(1).Backing.(*types.VirtualDiskFlatVer2BackingInfo)
			backing.FileName = vm.Config.Files.LogDirectory + "/" + vm.Name + "_1.vmdk"
		},
		"has snapshots": func(vm *simulator.VirtualMachine) {
			vm.RootSnapshot = []ref{{Type: "VirtualMachineSnapshot", Value: "s"}}
		},
		"is disconnected": func(vm *simulator.VirtualMachine) {
			vm.Runtime.ConnectionState, vm.Config.ExtraConfig = types.VirtualMachineConnectionStateDisconnected, nil
		},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.withVM(l.launch(l.request(wishWithKeptDisk())), change)
			l.wantError(l.p.Terminate(t.Context(), "m-1", ""), provider.Unknown, wantText)
			if all := l.list(); len(all) != 1 {
				t.Errorf("%s: the list has %v, want the machine", wantText, all)
			}
		})
	}
}

func TestDiskThatSomebodyAttachedSurvives(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.must(l.p.Terminate(t.Context(), l.launch(l.request(wishWithKeptDisk())).MachineID, ""))
		i := l.launch(l.request(newWish()))
		l.Admin(t, func(c *vim25.Client, objects *simulator.Registry) error {
			root := devices(objects.Get(vmRef(i)).(*simulator.VirtualMachine).Config.Hardware.Device).disks()[0]
			attach := newDisk(root.ControllerKey, 3, nil, "["+vspheretest.Datastore+"] provisionr-c1/db-1-disk-1.vmdk")
			attach.FileOperation = ""
			spec := types.VirtualMachineConfigSpec{DeviceChange: []deviceChange{attach}}
			_, err := vim.NewVirtualMachine(c, vmRef(i)).Reconfigure(t.Context(), spec)
			return err
		})
		l.must(l.p.Terminate(t.Context(), i.MachineID, ""))
		l.wantOneFreeDisk()
	})
}

func TestCopiesAndTemplatesOfAMachineAreLeftAlone(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		i := l.launch(l.request(newWish()))
		l.createVMInNewFolder("copy of db-1", ownerTags("c1", "m-1"))
		if all := l.list(); len(all) != 1 {
			t.Errorf("got %v, want only the original", all)
		}
		l.withVM(i, func(vm *simulator.VirtualMachine) { vm.Config.Template = true })
		l.beforeCall = func(method string) {
			if method == "Destroy_Task" {
				t.Error("a VM was destroyed, want the copy and the template left alone")
			}
		}
		l.must(l.p.Terminate(t.Context(), "m-1", i.ProviderID))
	})
}

func TestRenamedAndMovedMachineIsStillTerminated(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		i := l.launch(l.request(newWish()))
		l.withVM(i, func(vm *simulator.VirtualMachine) { vm.Name = "mine" })
		if all := l.list(); len(all) != 1 {
			t.Errorf("got %v, want the renamed machine", all)
		}
		l.createVMInNewFolder("unrelated", nil)
		elsewhere := l.otherServer()
		elsewhere.spec.Folder = "f2"
		l.must(elsewhere.Terminate(t.Context(), "m-1", ""))
		if !l.machine("m-1").Destroyed {
			t.Error("the VM still exists, want it destroyed")
		}
	})
}

func TestOnlyKeptDisksCanBeDeleted(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for _, id := range []string{"", "../base/base", "../provisionr-c2/db-1-disk-1", "*-disk-1"} {
			l.wantError(l.p.DeleteKeptDisk(t.Context(), id), provider.Invalid, "not the ID of a kept disk")
		}
	})
}
