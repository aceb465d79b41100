package local

import (
	"errors"
	"io/fs"
	"net/netip"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/local/container"
)

// InitCommand is the hidden first argument with which the server's binary is re-executed; see [Init].
const InitCommand = container.Command

// Init is the main function of the helper processes that set up and supervise a container. The server's binary must call it with the
// arguments that follow [InitCommand], before it does anything else, and exit with its result.
func Init(args []string) (status int) { return container.Init(args) }

const consoleFile = "console.log"

// linkName is the name of the host's end of a machine's link. It fits into the 15 characters of an interface's name.
func (p *Provider) linkName(id string) string {
	return "pvm" + host.Digest("veth", p.config.ClusterID, id)
}

// instance reads the state of a machine from its directory. It returns fs.ErrNotExist if there is no such machine.
func (p *Provider) instance(id string) (provider.Instance, error) {
	request, err := p.Machines.Request(id)
	if err != nil {
		return provider.Instance{}, err
	}
	instance := provider.Instance{MachineID: id, ProviderID: "local/" + id, State: provider.Stopped}
	if instance.Address, err = netip.ParseAddr(request.GetAddress()); err != nil {
		return instance, nil // partly removed; listed so that Terminate is repeated
	}
	recorded, alive, err := p.readState(id)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		// Not yet started, or its start was interrupted: Launch finishes it.
		instance.State = provider.Starting
	case err != nil:
		return provider.Instance{}, err
	case alive:
		instance.State = provider.Running
	case recorded.On:
		instance.State = provider.Starting // rebooting or about to be restarted
	}
	return instance, nil
}

// readState returns a machine's recorded container state and whether its init is running. It returns fs.ErrNotExist if the machine was
// never started.
func (p *Provider) readState(id string) (s container.State, alive bool, err error) {
	if s, err = container.Record(p.machineDir(id)); err != nil {
		return s, false, err
	}
	group, err := p.machineCgroup(id)
	if err != nil {
		return s, false, err
	}
	alive, err = s.Alive(group.payload())
	return s, alive, err
}
