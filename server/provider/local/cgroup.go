package local

import (
	"path/filepath"

	"github.com/provisionr/provisionr/server/provider/host/cgroup"
	"github.com/provisionr/provisionr/server/provider/local/container"
)

// group is a machine's cgroup, which has two children. "payload" contains the machine's processes and is delegated to its root user.
// "aux" contains the keeper (the host process that supervises the machine) and commands run by the host. They need their own child
// because a cgroup that delegates controllers cannot contain processes.
type group struct{ cgroup.Group }

func (g group) payload() string { return filepath.Join(g.Dir, container.Payload) }
func (g group) aux() string     { return filepath.Join(g.Dir, "aux") }

func (p *Provider) machineCgroup(id string) (group, error) {
	g, err := cgroup.Of(p.Scope, id)
	return group{g}, err
}

// create creates the cgroup and sets its limits. The keeper creates payload at each boot.
func (g group) create(l cgroup.Limits) error {
	if err := g.Create(l); err != nil {
		return err
	}
	_, err := g.CreateChild(filepath.Base(g.aux()))
	return err
}
