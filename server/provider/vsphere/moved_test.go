package vsphere

import (
	"testing"

	vim "github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/provisionr/provisionr/server/provider"
)

// inFolder returns a new provider that uses a folder made by createVMInNewFolder.
func (l *lab) inFolder(name string) *Provider {
	p := l.otherServer()
	p.spec.Folder = name
	return p
}

func TestMachineMovedOutOfTheFolderIsListedWithItsDisk(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.createVMInNewFolder("unrelated", nil) // creates folder f1
		l.p = l.inFolder("f1")
		i := l.launch(l.request(wishWithKeptDisk()))
		l.list() // Fill the cache before the move.
		l.Admin(t, func(c *vim25.Client, objects *simulator.Registry) error {
			_, err := vim.NewFolder(c, objects.Any("Datacenter").(*simulator.Datacenter).VmFolder).MoveInto(t.Context(), []ref{vmRef(i)})
			return err
		})
		// Both the provider with the filled cache and a new provider must find the machine.
		for _, l.p = range []*Provider{l.p, l.inFolder("f1")} {
			if all := l.list(); len(all) != 1 || all[0] != i {
				t.Errorf("got %v, want %v", all, i)
			}
			if disks := l.keptDisks(); len(disks) != 1 || disks[0].GetMachine() != i.MachineID {
				t.Errorf("got %v, want a disk of %s", disks, i.MachineID)
			}
		}
	})
}

func TestCopiesAndOtherProvidersMachinesOutsideTheFolderAreNotListed(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.createVMInNewFolder("unrelated", nil) // creates folder f1
		// Neither a machine launched in the top folder nor its copy in a third folder belongs to the provider of f1.
		id := l.launch(l.request(newWish())).MachineID
		l.createVMInNewFolder(l.p.nameOf("db-1", id), ownerTags("c1", id))
		l.p = l.inFolder("f1")
		if all := l.list(); len(all) > 0 {
			t.Errorf("got %v, want nothing", all)
		}
	})
}

// A restored backup has the name, the tags and the folder's ID of its original. Only its instance UUID differs.
func TestRestoredBackupOutsideTheFolderIsNotListed(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.createVMInNewFolder("unrelated", nil) // creates folder f1
		l.p = l.inFolder("f1")
		original := l.launch(l.request(newWish()))
		var settings []types.BaseOptionValue
		l.Admin(t, func(_ *vim25.Client, objects *simulator.Registry) error {
			settings = objects.Get(vmRef(original)).(*simulator.VirtualMachine).Config.ExtraConfig
			return nil
		})
		l.createVMInNewFolder(l.p.nameOf("db-1", original.MachineID), settings)
		if all := l.list(); len(all) != 1 || all[0] != original {
			t.Errorf("got %v, want only %v", all, original)
		}
	})
}

func TestUnfinishedCloneIsNotStarted(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.createVMInNewFolder(l.p.nameOf("db-1", "m-1"), ownerTags("c1", "m-1"))
		l.wantError(l.p.Start(t.Context(), "m-1", ""), provider.Invalid, "interrupted")
	})
}
