package openstack

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"

	"github.com/provisionr/provisionr/server/provider"
)

// goneTime is how long to wait for the deletion of a server that never ran, and so needs no shutdown.
const goneTime = 10 * time.Second

// Terminate deletes the machine's servers, then its floating IPs and ports, then its volumes. Servers stay listed until Nova has
// finished, but deleting the port disconnects the machine at once.
func (p *Provider) Terminate(ctx context.Context, machineID, _ string) error {
	if machineID == "" {
		return provider.Errorf(provider.Invalid, "openstack: no machine is named")
	}
	s, unlock, err := p.lockMachine(ctx, machineID)
	if err != nil {
		return err
	}
	defer unlock()
	return p.remove(ctx, s, machineID, false)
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

// remove deletes all resources of a machine, optionally waiting until its servers are gone. After an error it finishes the current
// stage and stops, so that a retry can still find what remains.
func (p *Provider) remove(ctx context.Context, s *session, machineID string, wait bool) error {
	there, err := p.find(ctx, s, machineID)
	if err != nil {
		return err
	}
	left := machineResources{ports: there.ports, servers: slices.DeleteFunc(slices.Clone(there.servers), deleting)}
	main, _ := left.main()
	for n := range left.servers {
		err = errors.Join(err, p.removeServer(ctx, s, machineID, &left.servers[n], &left.servers[n] == main))
	}
	if err != nil {
		return join(err)
	}
	if wait {
		if err := p.awaitDeleted(ctx, s, there.servers); err != nil {
			return err
		}
	}
	for n := range there.ports {
		err = errors.Join(err, p.removePort(ctx, s, machineID, &there.ports[n]))
	}
	if err != nil {
		return join(err)
	}
	// Floating IPs remain if the port was deleted by hand.
	if err := p.releaseAddresses(ctx, s, machineID); err != nil {
		return err
	}
	return p.removeVolumes(ctx, s, machineID)
}

// join converts joined errors to one provider error with the first one's kind and all messages.
func join(err error) error {
	var e *provider.Error
	if !errors.As(err, &e) {
		return err
	}
	return &provider.Error{Kind: e.Kind, After: e.After, Message: err.Error(), Err: err}
}

func deleting(server servers.Server) bool { return server.TaskState == "deleting" }

// removeServer deletes a server. main is true if the slot should inherit its kept disks.
func (p *Provider) removeServer(ctx context.Context, s *session, machineID string, server *servers.Server, main bool) error {
	if deleting(*server) {
		return nil
	}
	if err := p.markVolumes(ctx, s, machineID, server, main); err != nil {
		return err
	}
	err := servers.Delete(ctx, s.compute, server.ID).ExtractErr()
	if code(err) == http.StatusConflict { // it is being deleted or changed; the caller retries
		return provider.Errorf(provider.Unknown, "openstack: server %s is busy: %w", server.ID, fail(err, "deleting it"))
	}
	return ignoreMissing(err, "deleting server "+server.ID)
}

// removePort deletes the machine's floating IPs and then the port.
func (p *Provider) removePort(ctx context.Context, s *session, machineID string, port *ports.Port) error {
	if err := p.releaseAddresses(ctx, s, machineID); err != nil {
		return err
	}
	return ignoreMissing(ports.Delete(ctx, s.network, port.ID).ExtractErr(), "deleting port "+port.ID)
}

// awaitDeleted waits until the servers do not exist any more.
func (p *Provider) awaitDeleted(ctx context.Context, s *session, all []servers.Server) error {
	for _, server := range all {
		doing := "deleting server " + server.ID
		err := p.pollUntil(ctx, goneTime, doing, func() (bool, error) {
			_, err := servers.Get(ctx, s.compute, server.ID).Extract()
			return missing(err), ignoreMissing(err, doing)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Prune implements provider.Provider. It also deletes the ports of launches that lost the claim.
func (p *Provider) Prune(ctx context.Context, machineID, keep string) error {
	s, unlock, err := p.lockMachine(ctx, machineID)
	if err != nil {
		return err
	}
	defer unlock()
	there, err := p.find(ctx, s, machineID)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(there.servers, func(server servers.Server) bool { return server.ID == keep }) {
		return provider.Errorf(provider.NotFound, "openstack: machine %s has no server %s to keep", machineID, keep)
	}
	for n := range there.servers {
		if there.servers[n].ID != keep {
			err = errors.Join(err, p.removeServer(ctx, s, machineID, &there.servers[n], false))
		}
	}
	for n := range there.ports {
		// Among several ports, an unattached one has lost the claim.
		if len(there.ports) > 1 && there.ports[n].DeviceID == "" {
			err = errors.Join(err, ignoreMissing(ports.Delete(ctx, s.network, there.ports[n].ID).ExtractErr(), "deleting port "+there.ports[n].ID))
		}
	}
	return join(err)
}
