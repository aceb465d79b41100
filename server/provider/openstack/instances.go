package openstack

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// deleteTimeout is how long to wait for the deletion of a server that never ran, and so needs no shutdown.
const deleteTimeout = 10 * time.Second

// Terminate deletes the machine's servers, then its floating IPs and ports, then its volumes. Servers stay listed until Nova has
// finished, but deleting the port disconnects the machine at once.
func (p *Provider) Terminate(ctx context.Context, machineID, providerID string) error {
	unlock, err := p.locks.Lock(ctx, machineID)
	if err != nil {
		return err
	}
	defer unlock()
	return p.Instances.Terminate(ctx, machineID, providerID)
}

// lockMachine waits for any launch of the machine, takes its lock and returns the session.
func (p *Provider) lockMachine(ctx context.Context, machineID string) (s *session, unlock func(), err error) {
	if unlock, err = p.locks.Lock(ctx, machineID); err != nil {
		return nil, nil, err
	}
	if s, err = p.open(ctx); err != nil {
		unlock()
		return nil, nil, err
	}
	return s, unlock, nil
}

// FindInstances returns a machine's servers. The server that is attached to the machine's port, or else the oldest, comes first.
func (s *session) FindInstances(ctx context.Context, machineID, _ string) (all []driver.Instance[*servers.Server], err error) {
	resources, err := s.findResources(ctx, machineID)
	primary, _ := resources.primary()
	for n, server := range resources.servers {
		all = append(all, driver.Instance[*servers.Server]{ID: server.ID, Ending: server.TaskState == "deleting", Raw: &server})
		if server.ID == primary.ID {
			all[0], all[n] = all[n], all[0]
		}
	}
	return all, err
}

func (s *session) DeleteInstance(ctx context.Context, server *servers.Server, duplicate bool) error {
	if err := s.releaseVolumes(ctx, server, duplicate); err != nil {
		return err
	}
	err := servers.Delete(ctx, s.compute, server.ID).ExtractErr()
	if statusCode(err) == http.StatusConflict { // it is being deleted or changed; the caller retries
		return provider.Errorf(provider.Unknown, "openstack: server %s is busy: %w", server.ID, classify(err, "deleting it"))
	}
	return ignoreNotFound(err, "deleting server "+server.ID)
}

// releaseVolumes prepares a server's volumes for its deletion. It marks them, and stops the server if any volume will outlive it,
// because Nova lets the guest shut down cleanly on a stop but not on a delete (nova.conf, shutdown_timeout).
func (s *session) releaseVolumes(ctx context.Context, server *servers.Server, duplicate bool) error {
	if s.volume == nil || len(server.AttachedVolumes) == 0 {
		return nil
	}
	deletedWithServer, err := s.deleteOnTermination(ctx, server.ID)
	if err == nil {
		err = s.markVolumes(ctx, server, deletedWithServer, duplicate)
	}
	anySurvives := slices.ContainsFunc(server.AttachedVolumes, func(v servers.AttachedVolume) bool { return !deletedWithServer[v.ID] })
	if err != nil || !anySurvives || stateOf(server) != provider.Running {
		return err
	}
	doing := "stopping server " + server.ID
	return driver.Guest{
		Machine: server.Metadata[keyMachine], Poll: 4 * s.poll, Log: s.log,
		Ask: func() error { return classify(servers.Stop(ctx, s.compute, server.ID).ExtractErr(), doing) },
		Off: func() (bool, error) {
			current, err := servers.Get(ctx, s.compute, server.ID).Extract()
			stopped := err == nil && stateOf(current) != provider.Running
			return isNotFound(err) || stopped, ignoreNotFound(err, doing)
		},
	}.ShutDown(ctx)
}

func (s *session) DeleteLeftovers(ctx context.Context, machineID string) error {
	if err := s.deleteFloatingIPs(ctx, machineID); err != nil {
		return err
	}
	all, err := s.ports(ctx, machineID)
	for _, port := range all {
		err = cmp.Or(err, s.deletePort(ctx, port.ID))
	}
	if err != nil {
		return err
	}
	return s.removeVolumes(ctx, machineID)
}

// RestartInstance does a hard reboot, because a soft reboot needs the guest to cooperate or the hypervisor to time out.
func (s *session) RestartInstance(ctx context.Context, server *servers.Server) error {
	err := servers.Reboot(ctx, s.compute, server.ID, servers.RebootOpts{Type: servers.HardReboot}).ExtractErr()
	return classify(err, "rebooting server "+server.ID)
}

// StartInstance sends the action that starts a server from its current status (compute API reference, "Servers - run an action"). It
// does nothing if a start is already in progress, which shows only in the task state and not in the status.
func (s *session) StartInstance(ctx context.Context, server *servers.Server) error {
	if slices.Contains([]string{"powering-on", "unpausing", "resuming", "unshelving", "spawning"}, server.TaskState) {
		return nil
	}
	var err error
	switch server.Status {
	case "SHUTOFF":
		err = servers.Start(ctx, s.compute, server.ID).ExtractErr()
	case "PAUSED":
		err = servers.Unpause(ctx, s.compute, server.ID).ExtractErr()
	case "SUSPENDED":
		err = servers.Resume(ctx, s.compute, server.ID).ExtractErr()
	case "SHELVED", "SHELVED_OFFLOADED":
		err = servers.Unshelve(ctx, s.compute, server.ID, servers.UnshelveOpts{}).ExtractErr()
	case "ERROR":
		return s.RestartInstance(ctx, server)
	}
	return classify(err, "starting server "+server.ID)
}

// terminateAndWait terminates a machine that failed to launch, and waits until its servers are gone. The caller holds its lock.
func (s *session) terminateAndWait(ctx context.Context, machineID string) error {
	if err := s.Instances.Terminate(ctx, machineID, ""); err != nil {
		return err
	}
	return s.await(ctx, deleteTimeout, func() (string, error) {
		if left, err := s.servers(ctx, machineID); err != nil || len(left) > 0 {
			return "deleting the server of machine " + machineID, err
		}
		return "", s.removeVolumes(ctx, machineID)
	})
}

// removePort deletes the machine's floating IPs and then the port.
func (s *session) removePort(ctx context.Context, machineID string, port *ports.Port) error {
	if err := s.deleteFloatingIPs(ctx, machineID); err != nil {
		return err
	}
	return s.deletePort(ctx, port.ID)
}

func (s *session) deletePort(ctx context.Context, id string) error {
	return ignoreNotFound(ports.Delete(ctx, s.network, id).ExtractErr(), "deleting port "+id)
}

// Prune implements provider.Provider. It also deletes surplus ports that concurrent launches of the machine left behind.
func (p *Provider) Prune(ctx context.Context, machineID, keep string) error {
	s, unlock, err := p.lockMachine(ctx, machineID)
	if err != nil {
		return err
	}
	defer unlock()
	if err := p.Instances.Prune(ctx, machineID, keep); err != nil {
		return err
	}
	all, err := s.ports(ctx, machineID)
	for _, port := range all {
		// If there are several ports, an unattached port belongs to a launch that lost the race to create the server.
		if len(all) > 1 && port.DeviceID == "" {
			err = cmp.Or(err, s.deletePort(ctx, port.ID))
		}
	}
	return err
}
