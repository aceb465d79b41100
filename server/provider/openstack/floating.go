package openstack

import (
	"context"
	"errors"
	"slices"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/layer3/floatingips"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// floating lists the cluster's floating IPs, or those of one machine. A cloud without routers has none.
func (s *session) floating(ctx context.Context, machineID string) ([]floatingips.FloatingIP, error) {
	opts := floatingips.ListOpts{Limit: listPage}
	if machineID != "" {
		opts.Description = s.machineDescription(machineID)
	}
	all, err := pages(ctx, floatingips.List(s.network, opts), floatingips.ExtractFloatingIPs)
	if missing(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fail(err, "listing floating IPs")
	}
	return slices.DeleteFunc(all, func(ip floatingips.FloatingIP) bool {
		id, ok := s.machineOf(ip.Description)
		return !ok || machineID != "" && id != machineID
	}), nil
}

// ensureFloatingIP gives the machine's port a floating IP if the request asks for one.
func (s *session) ensureFloatingIP(ctx context.Context, r *provisionrv1.LaunchRequest, port *ports.Port) error {
	if r.GetPublicAddress() != "" && port != nil {
		return s.associateReserved(ctx, r, port)
	}
	network := r.GetChoice().GetExtra()[extraPublic]
	if network == "" || port == nil {
		return nil
	}
	there, err := s.floating(ctx, r.GetMachineId())
	if err != nil || len(there) > 0 {
		return err
	}
	made, err := floatingips.Create(ctx, s.network, floatingips.CreateOpts{
		Description: s.machineDescription(r.GetMachineId()), FloatingNetworkID: network, PortID: port.ID, FixedIP: r.GetAddress(),
	}).Extract()
	if err = fail(err, "creating a floating IP"); provider.KindOf(err) == provider.QuotaExceeded {
		return provider.Errorf(provider.QuotaExceeded, "%w; to reuse the project's unused floating IPs, list them in placement.publicAddresses", err)
	}
	if err != nil {
		return err
	}
	s.setTags(ctx, "floatingips", made.ID, append(s.machineTags(r), labelTags(r.GetLabels())...))
	return nil
}

// reserved returns the project's own floating IP with an address, or nil.
func (s *session) reserved(ctx context.Context, address string) (*floatingips.FloatingIP, error) {
	all, err := pages(ctx, floatingips.List(s.network, floatingips.ListOpts{FloatingIP: address, Limit: listPage}), floatingips.ExtractFloatingIPs)
	if err != nil {
		return nil, fail(err, "looking for floating IP "+address)
	}
	if n := slices.IndexFunc(all, func(ip floatingips.FloatingIP) bool { return ip.FloatingIP == address }); n >= 0 {
		return &all[n], nil
	}
	return nil, nil
}

// checkAddresses rejects floating IPs that the project does not own.
func (s *session) checkAddresses(ctx context.Context, wanted []string) error {
	for _, address := range wanted {
		ip, err := s.reserved(ctx, address)
		if err != nil {
			return err
		}
		if ip == nil {
			return provider.Errorf(provider.Invalid, "openstack: the project has no floating IP %s: allocate it, or remove it from placement.publicAddresses", address)
		}
	}
	return nil
}

// associateReserved associates the machine's reserved floating IP with its port. Neutron disassociates it when the port is deleted.
func (s *session) associateReserved(ctx context.Context, r *provisionrv1.LaunchRequest, port *ports.Port) error {
	ip, err := s.reserved(ctx, r.GetPublicAddress())
	switch {
	case err != nil:
		return err
	case ip == nil:
		return provider.Errorf(provider.Invalid, "openstack: the project has no floating IP %s any more", r.GetPublicAddress())
	case ip.PortID == port.ID:
		return nil
	case ip.PortID != "":
		return provider.Errorf(provider.Held, "openstack: floating IP %s of %s is in use by port %s", ip.FloatingIP, r.GetSlot(), ip.PortID)
	}
	_, err = floatingips.Update(ctx, s.network, ip.ID, floatingips.UpdateOpts{PortID: &port.ID}).Extract()
	return fail(err, "giving floating IP "+ip.FloatingIP+" to a port")
}

func (s *session) releaseAddresses(ctx context.Context, machineID string) error {
	there, err := s.floating(ctx, machineID)
	if err != nil {
		return err
	}
	for _, ip := range there {
		err = errors.Join(err, ignoreMissing(floatingips.Delete(ctx, s.network, ip.ID).ExtractErr(), "deleting floating IP "+ip.FloatingIP))
	}
	return err
}
