package vsphere

import (
	"testing"

	vim "github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25"

	"github.com/provisionr/provisionr/server/provider"
)

// inFolder returns a fresh provider for one of the folders that create has made.
func (l *lab) inFolder(name string) *Provider {
	p := l.other()
	p.spec.Folder = name
	return p
}

func TestMachineThatLeftTheFolderIsListedAndHoldsItsDisk(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.create("unrelated", nil)
		l.p = l.inFolder("f1")
		i := l.launch(l.request(keptOne()))
		l.list()
		l.Admin(t, func(c *vim25.Client, objects *simulator.Registry) error {
			_, err := vim.NewFolder(c, objects.Any("Datacenter").(*simulator.Datacenter).VmFolder).MoveInto(t.Context(), []ref{vmRef(i)})
			return err
		})
		for _, l.p = range []*Provider{l.p, l.inFolder("f1")} {
			if all := l.list(); len(all) != 1 || all[0] != i {
				t.Errorf("got %v, want %v", all, i)
			}
			if disks := l.kept(); len(disks) != 1 || disks[0].GetMachine() != i.MachineID {
				t.Errorf("got %v, want a disk of %s", disks, i.MachineID)
			}
		}
	})
}

func TestCopiesAndOtherProvidersMachinesOutsideTheFolderAreNotListed(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.create("unrelated", nil)
		id := l.launch(l.request(wish())).MachineID
		l.create(l.p.nameOf("db-1", id), marks("c1", id))
		l.p = l.inFolder("f1")
		if all := l.list(); len(all) > 0 {
			t.Errorf("got %v, want nothing", all)
		}
	})
}

func TestUnfinishedCloneIsNotStarted(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.create(l.p.nameOf("db-1", "m-1"), marks("c1", "m-1"))
		l.fails(l.p.Start(t.Context(), "m-1", ""), provider.Invalid, "interrupted")
	})
}
