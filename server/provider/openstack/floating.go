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

// floatingIPs lists the cluster's floating IPs, or those of one machine. A cloud without routers has none.
func (s *session) floatingIPs(ctx context.Context, machineID string) ([]floatingips.FloatingIP, error) {
	opts := floatingips.ListOpts{Limit: listPage}
	if machineID != "" {
		opts.Description = s.machineDescription(machineID)
	}
	all, err := allPages(ctx, floatingips.List(s.network, opts), floatingips.ExtractFloatingIPs)
	if isNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, classify(err, "listing floating IPs")
	}
	return slices.DeleteFunc(all, func(ip floatingips.FloatingIP) bool {
		id, ok := s.machineOf(ip.Description)
		otherMachine := machineID != "" && id != machineID
		return !ok || otherMachine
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
	existing, err := s.floatingIPs(ctx, r.GetMachineId())
	if err != nil || len(existing) > 0 {
		return err
	}
	made, err := floatingips.Create(ctx, s.network, floatingips.CreateOpts{
		Description: s.machineDescription(r.GetMachineId()), FloatingNetworkID: network, PortID: port.ID, FixedIP: r.GetAddress(),
	}).Extract()
	if err = classify(err, "creating a floating IP"); provider.KindOf(err) == provider.QuotaExceeded {
		return provider.Errorf(provider.QuotaExceeded, "%w; to reuse the project's unused floating IPs, list them in placement.publicAddresses", err)
	}
	if err != nil {
		return err
	}
	s.setTags(ctx, "floatingips", made.ID, append(s.machineTags(r), labelTags(r.GetLabels())...))
	return nil
}

// findFloatingIP returns the project's floating IP with the given address, or nil.
func (s *session) findFloatingIP(ctx context.Context, address string) (*floatingips.FloatingIP, error) {
	opts := floatingips.ListOpts{FloatingIP: address, Limit: listPage}
	all, err := allPages(ctx, floatingips.List(s.network, opts), floatingips.ExtractFloatingIPs)
	if err != nil {
		return nil, classify(err, "looking for floating IP "+address)
	}
	if n := slices.IndexFunc(all, func(ip floatingips.FloatingIP) bool { return ip.FloatingIP == address }); n >= 0 {
		return &all[n], nil
	}
	return nil, nil
}

// checkAddresses rejects floating IPs that the project does not own.
func (s *session) checkAddresses(ctx context.Context, wanted []string) error {
	for _, address := range wanted {
		ip, err := s.findFloatingIP(ctx, address)
		if err != nil {
			return err
		}
		if ip == nil {
			return provider.Errorf(provider.Invalid,
				"openstack: the project has no floating IP %s: allocate it, or remove it from placement.publicAddresses", address)
		}
	}
	return nil
}

// associateReserved associates the machine's port with the floating IP that the user reserved in placement.publicAddresses. Neutron
// disassociates the IP when the port is deleted.
func (s *session) associateReserved(ctx context.Context, r *provisionrv1.LaunchRequest, port *ports.Port) error {
	ip, err := s.findFloatingIP(ctx, r.GetPublicAddress())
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
	return classify(err, "giving floating IP "+ip.FloatingIP+" to a port")
}

func (s *session) deleteFloatingIPs(ctx context.Context, machineID string) error {
	existing, err := s.floatingIPs(ctx, machineID)
	if err != nil {
		return err
	}
	for _, ip := range existing {
		err = errors.Join(err, ignoreNotFound(floatingips.Delete(ctx, s.network, ip.ID).ExtractErr(), "deleting floating IP "+ip.FloatingIP))
	}
	return err
}
