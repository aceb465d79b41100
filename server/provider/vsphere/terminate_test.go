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
	if disks := l.kept(); len(disks) != 1 || disks[0].GetMachine() != "" {
		l.t.Fatalf("got the kept disks %v, want one that is not attached", disks)
	}
}

func TestKeptDiskSurvivesEveryInterruptedTermination(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for n, whole := 0, false; !whole; n++ {
			i := l.launch(l.request(keptOne()))
			l.gate.Controls().Fail(t, n, -1)
			whole = l.p.Terminate(t.Context(), i.MachineID, i.ProviderID) == nil
			l.gate.Controls().Fail(t, 0, 0)
			l.ok(l.p.Terminate(t.Context(), i.MachineID, i.ProviderID))
			l.wantOneFreeDisk()
		}
	})
}

// A former leader's attachment arrives between the last look at the machine and its destruction.
func TestLateAttachmentCannotDoomAKeptDisk(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.ok(l.p.Terminate(t.Context(), l.launch(l.request(keptOne())).MachineID, ""))
		r, held, release := l.request(keptOne()), make(chan struct{}), make(chan struct{})
		l.before = func(method string) {
			if method == "ReconfigVM_Task" {
				held <- struct{}{}
				<-release
			}
		}
		launched := make(chan error)
		go func() {
			_, err := l.other().Launch(t.Context(), r)
			launched <- err
		}()
		<-held
		l.before = func(method string) {
			if method == "Destroy_Task" {
				close(release)
				time.Sleep(50 * time.Millisecond)
			}
		}
		l.ok(l.p.Terminate(t.Context(), "m-2", ""))
		l.fails(<-launched, provider.Unknown, "disappeared")
		l.wantOneFreeDisk()
	})
}

func TestGuestWithKeptDisksMayShutDown(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for _, c := range []struct {
			wish  *provisionrv1.Wish
			fault types.BaseMethodFault
			want  []string
		}{
			{wish(), nil, []string{"PowerOffVM_Task"}},
			{keptOne(), nil, []string{"ShutdownGuest"}},
			{keptOne(), &types.ToolsUnavailable{}, []string{"ShutdownGuest", "PowerOffVM_Task"}},
		} {
			i := l.launch(l.request(c.wish))
			l.Inject("ShutdownGuest", c.fault, 0, 0)
			var got []string
			l.before = func(method string) {
				if method == "ShutdownGuest" || method == "PowerOffVM_Task" {
					got = append(got, method)
				}
			}
			l.ok(l.p.Terminate(t.Context(), i.MachineID, i.ProviderID))
			if !slices.Equal(got, c.want) {
				t.Errorf("got %v, want %v", got, c.want)
			}
		}
	})
}

func TestDirectoryGoesUnlessTheConsoleMustStay(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for _, refusal := range []types.BaseMethodFault{nil, &types.NoPermission{}} {
			id := l.launch(l.request(wish())).MachineID
			l.Inject("DeleteDatastoreFile_Task", refusal, 0, 0)
			l.ok(l.p.Terminate(t.Context(), id, ""))
			l.datastore(func(d *simulator.Datastore) {
				_, err := os.Stat(filepath.Join(d.Summary.Url, l.p.nameOf("db-1", id)))
				if left := err == nil; left != (refusal != nil) {
					t.Errorf("with the refusal %T, the directory is left: %t", refusal, left)
				}
			})
		}
	})
}

func TestMachineWhoseKeptDiskIsInDangerIsNotDestroyed(t *testing.T) {
	for part, change := range map[string]func(*simulator.VirtualMachine){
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
			l.vm(l.launch(l.request(keptOne())), change)
			l.fails(l.p.Terminate(t.Context(), "m-1", ""), provider.Unknown, part)
			if all := l.list(); len(all) != 1 {
				t.Errorf("%s: the list has %v, want the machine", part, all)
			}
		})
	}
}

func TestDiskThatSomebodyAttachedSurvives(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.ok(l.p.Terminate(t.Context(), l.launch(l.request(keptOne())).MachineID, ""))
		i := l.launch(l.request(wish()))
		l.Admin(t, func(c *vim25.Client, objects *simulator.Registry) error {
			root := devices(objects.Get(vmRef(i)).(*simulator.VirtualMachine).Config.Hardware.Device).disks()[0]
			attach := newDisk(root.ControllerKey, 3, nil, "["+vspheretest.Datastore+"] provisionr-c1/db-1-disk-1.vmdk")
			attach.FileOperation = ""
			spec := types.VirtualMachineConfigSpec{DeviceChange: []change{attach}}
			_, err := vim.NewVirtualMachine(c, vmRef(i)).Reconfigure(t.Context(), spec)
			return err
		})
		l.ok(l.p.Terminate(t.Context(), i.MachineID, ""))
		l.wantOneFreeDisk()
	})
}

func TestCopiesAndTemplatesOfAMachineAreLeftAlone(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		i := l.launch(l.request(wish()))
		l.create("copy of db-1", marks("c1", "m-1"))
		if all := l.list(); len(all) != 1 {
			t.Errorf("got %v, want only the original", all)
		}
		l.vm(i, func(vm *simulator.VirtualMachine) { vm.Config.Template = true })
		l.before = func(method string) {
			if method == "Destroy_Task" {
				t.Error("something is destroyed")
			}
		}
		l.ok(l.p.Terminate(t.Context(), "m-1", i.ProviderID))
	})
}

func TestRenamedAndMovedMachineIsStillTerminated(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		i := l.launch(l.request(wish()))
		l.vm(i, func(vm *simulator.VirtualMachine) { vm.Name = "mine" })
		if all := l.list(); len(all) != 1 {
			t.Errorf("got %v, want the renamed machine", all)
		}
		l.create("unrelated", nil)
		elsewhere := l.other()
		elsewhere.spec.Folder = "f2"
		l.ok(elsewhere.Terminate(t.Context(), "m-1", ""))
		if !l.machine("m-1").Destroyed {
			t.Error("it is left")
		}
	})
}

func TestOnlyKeptDisksCanBeDeleted(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for _, id := range []string{"", "../base/base", "../provisionr-c2/db-1-disk-1", "*-disk-1"} {
			l.fails(l.p.DeleteKeptDisk(t.Context(), id), provider.Invalid, "not the ID of a kept disk")
		}
	})
}
