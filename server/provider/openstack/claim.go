package openstack

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/attributestags"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Nova has no idempotency token, so a launch first claims the machine by creating a Neutron port with its address, which can
// succeed only once. The launch that created the port creates the server. A launch that finds a port without a server waits until
// the claim expires, then takes it over with a conditional update.
//
// In a shared network only the owning project may choose addresses (neutron/conf/policies/port.py). There the machine's oldest port
// is the claim, and a launch that finds an older port deletes its own. Two simultaneous launches may both win; Prune then deletes
// one server.

// claimWindow is how long after a claim the request to create its server may still be in flight: the timeout of this client or a
// proxy.
const claimWindow = callTimeout

// claimPrefix is the prefix of a claimed port's device owner. Nova replaces the owner when it attaches the port, and clears it when it
// deletes the server.
const claimPrefix = "provisionr:launch-"

// portBody returns the request that creates the claim. It includes description and address, so the port is identifiable from the
// start.
func (p *Provider) portBody(r *provisionrv1.LaunchRequest) ports.CreateOpts {
	choice := r.GetChoice()
	opts := ports.CreateOpts{
		NetworkID: choice.GetNetwork(), Name: portPrefix + r.GetMachineId(), Description: p.clusterDescription(), DeviceOwner: claimPrefix + "0",
	}
	fixed := []ports.IP{{SubnetID: choice.GetSubnet(), IPAddress: r.GetAddress()}}
	if r.GetAddress() == "" {
		// Without an assigned IP address the claim is a hardware address, which is equally exclusive.
		opts.MACAddress = hardwareAddress(p.cluster, r.GetMachineId())
	}
	if subnet6 := choice.GetExtra()[extraSubnet6]; subnet6 != "" {
		fixed = append(fixed, ports.IP{SubnetID: subnet6})
	}
	if choice.GetSubnet() != "" || r.GetAddress() != "" {
		opts.FixedIPs = fixed
	}
	if groups := choice.GetGroups(); len(groups) > 0 {
		opts.SecurityGroups = &groups
	}
	return opts
}

// hardwareAddress derives a locally administered unicast MAC address from the cluster and machine ID.
func hardwareAddress(cluster, machineID string) string {
	sum := sha256.Sum256([]byte(cluster + "/" + machineID))
	return net.HardwareAddr{0x02 | sum[0]&0xfc, sum[1], sum[2], sum[3], sum[4], sum[5]}.String()
}

// claim creates or takes over the machine's port, which entitles the caller to create the server. found lists its existing ports.
func (s *session) claim(ctx context.Context, r *provisionrv1.LaunchRequest, found []ports.Port) (*ports.Port, error) {
	if len(found) > 0 {
		return s.takeOver(ctx, r, &found[0])
	}
	port, err := ports.Create(ctx, s.network, s.portBody(r)).Extract()
	if neutronType(err) == refusedByPolicy && r.GetAddress() == "" {
		return s.claimShared(ctx, r)
	}
	switch neutronType(err) {
	case "IpAddressAlreadyAllocated", "IpAddressInUse", "MacAddressInUse":
		return nil, s.addressInUse(ctx, r)
	case refusedByPolicy:
		return nil, provider.Errorf(provider.Unauthorized, "openstack: the cloud's policy lets only the owner of a network choose addresses in it: "+
			"remove managed from the Network, or use a network of the project: %w", classify(err, "creating a port"))
	}
	if err != nil {
		return nil, provider.InvalidIfMissing(classify(err, "creating a port"))
	}
	return port, nil
}

// refusedByPolicy is Neutron's error type for a field that the user may not set.
const refusedByPolicy = "PolicyNotAuthorized"

// claimShared creates a port with addresses chosen by Neutron, in the choice's subnets if the policy allows that.
func (s *session) claimShared(ctx context.Context, r *provisionrv1.LaunchRequest) (*ports.Port, error) {
	body := s.portBody(r)
	body.MACAddress = ""
	port, err := ports.Create(ctx, s.network, body).Extract()
	if neutronType(err) == refusedByPolicy {
		body.FixedIPs = nil
		port, err = ports.Create(ctx, s.network, body).Extract()
	}
	if err != nil {
		return nil, provider.InvalidIfMissing(classify(err, "creating a port"))
	}
	all, err := s.ports(ctx, r.GetMachineId())
	if err != nil {
		return nil, provider.Uncertain(err)
	}
	if len(all) == 0 || slices.MinFunc(all, oldestFirst).ID == port.ID {
		return port, nil
	}
	if err := s.deletePort(ctx, port.ID); err != nil {
		return nil, provider.Uncertain(err)
	}
	return nil, busyError(0, "another launch of machine %s is under way", r.GetMachineId())
}

// tagPort tags a port, which is not possible at creation. The tags are informational; name and description identify the port.
func (s *session) tagPort(ctx context.Context, r *provisionrv1.LaunchRequest, port *ports.Port) error {
	tags := append(s.machineTags(r), labelTags(r.GetLabels())...)
	if containsAll(port.Tags, tags) {
		return nil
	}
	_, err := attributestags.ReplaceAll(ctx, s.network, "ports", port.ID, attributestags.ReplaceAllOpts{Tags: tags}).Extract()
	if isNotFound(err) {
		return nil // tags are unsupported, or the port is gone and Nova will report that
	}
	return classify(err, "tagging a port")
}

// errBusy means that another launch of the machine may be about to create its server.
var errBusy = errors.New("another launch is under way")

func busyError(after time.Duration, format string, args ...any) error {
	return &provider.Error{Kind: provider.Unknown, After: after, Message: "openstack: " + fmt.Sprintf(format, args...), Err: errBusy}
}

// addressInUse returns an error that names the holder of the machine's address. A port of the same machine indicates a concurrent launch.
func (s *session) addressInUse(ctx context.Context, r *provisionrv1.LaunchRequest) error {
	opts := ports.ListOpts{NetworkID: r.GetChoice().GetNetwork()}
	what := "hardware address " + hardwareAddress(s.cluster, r.GetMachineId())
	if r.GetAddress() != "" {
		what = "address " + r.GetAddress()
		opts.FixedIPs = []ports.FixedIPOpts{{IPAddress: r.GetAddress()}}
	} else {
		opts.MACAddress = hardwareAddress(s.cluster, r.GetMachineId())
	}
	holders, err := allPages(ctx, ports.List(s.network, opts), ports.ExtractPorts)
	if err != nil {
		return classify(err, "looking for the port with "+what)
	}
	if len(holders) == 0 {
		return provider.Errorf(provider.Invalid, "openstack: %s is taken by a port that this project cannot see", what)
	}
	holder := holders[0]
	if machine, ok := s.machineOfPort(&holder); ok {
		if machine == r.GetMachineId() {
			return busyError(0, "another launch of machine %s is under way", machine)
		}
		return provider.Errorf(provider.Unknown, "openstack: %s is still in use by machine %s", what, machine)
	}
	return provider.Errorf(provider.Invalid, "openstack: %s is taken by port %s (%s), which does not belong to this cluster: "+
		"give the network a cidr outside the subnet's allocation pools",
		what, strings.TrimSpace(holder.ID+" "+holder.Name), cmp.Or(holder.DeviceOwner, "unused"))
}

// takeOver takes over the expired claim of an earlier launch.
func (s *session) takeOver(ctx context.Context, r *provisionrv1.LaunchRequest, found *ports.Port) (*ports.Port, error) {
	if a := r.GetAddress(); a != "" && !slices.ContainsFunc(found.FixedIPs, func(ip ports.IP) bool { return ip.IPAddress == a }) {
		return nil, provider.Errorf(provider.Unknown, "openstack: port %s of the machine does not have address %s", found.ID, a)
	}
	got := ports.Get(ctx, s.network, found.ID)
	port, err := got.Extract()
	if err != nil {
		return nil, provider.Errorf(provider.Unknown, "openstack: %w", classify(err, "looking at a port"))
	}
	if left := claimTimeLeft(port, got.Header); left > 0 {
		return nil, busyError(left, "an earlier launch may still create the server of port %s: try again in %s", port.ID, left)
	}
	newOwner := fmt.Sprintf("%s%d", claimPrefix, port.RevisionNumber)
	taken, err := ports.Update(ctx, s.network, port.ID, ports.UpdateOpts{DeviceOwner: &newOwner, RevisionNumber: &port.RevisionNumber}).Extract()
	switch {
	case statusCode(err) == http.StatusPreconditionFailed:
		return nil, busyError(0, "another launch has taken port %s", port.ID)
	case err != nil:
		return nil, provider.Errorf(provider.Unknown, "openstack: %w", classify(err, "taking over a port"))
	}
	return taken, nil
}

// claimTimeLeft returns how long a port's claim remains valid, by the cloud's clock.
func claimTimeLeft(port *ports.Port, h http.Header) time.Duration {
	if port.DeviceID != "" {
		// The server was not found, so it is gone and Nova is about to detach the port.
		return 0
	}
	if !strings.HasPrefix(port.DeviceOwner, claimPrefix) {
		return 0
	}
	now, err := http.ParseTime(h.Get("Date"))
	if err != nil {
		now = time.Now()
	}
	return min(max(claimWindow-now.Sub(port.UpdatedAt), 0), claimWindow)
}

// releaseClaim gives up a claim, so that the next launch need not wait. Failure is harmless, because claims expire.
func (s *session) releaseClaim(ctx context.Context, found *ports.Port) {
	port, err := ports.Get(ctx, s.network, found.ID).Extract()
	if err == nil && port.DeviceID == "" && strings.HasPrefix(port.DeviceOwner, claimPrefix) {
		_, err = ports.Update(ctx, s.network, port.ID, ports.UpdateOpts{DeviceOwner: new(""), RevisionNumber: &port.RevisionNumber}).Extract()
	}
	if err != nil {
		s.log.Debug("cannot release claim", "port", found.ID, "err", classify(err, "releasing a port"))
	}
}
