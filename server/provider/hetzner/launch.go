package hetzner

import (
	"context"
	"net/http"
	"strconv"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Launch implements provider.Provider. It returns once the server runs, has its private address and has all its volumes.
func (p *Provider) Launch(ctx context.Context, l provider.LaunchRequest) (provider.Instance, error) {
	if err := l.Check(userDataLimit); err != nil {
		return provider.Instance{}, invalid("%w", err)
	}
	r := l.Request
	server, err := p.launched(ctx, r)
	if err != nil {
		return provider.Instance{}, err
	}
	if server == nil {
		if err := p.create(ctx, l); err != nil {
			return provider.Instance{}, err
		}
	}
	server, err = p.settle(ctx, r, server)
	if err == nil {
		err = p.attachVolumes(ctx, r, server)
	}
	if err != nil {
		return provider.Instance{}, provider.Uncertain(err)
	}
	return instanceOf(*server), nil
}

// launched returns the server of the request's attempt, or nil. It deletes one of an earlier attempt, whose token is void.
func (p *Provider) launched(ctx context.Context, r *provisionrv1.LaunchRequest) (*schema.Server, error) {
	servers, err := p.serversOf(ctx, r.GetMachineId())
	if err != nil || len(servers) == 0 {
		return nil, err
	}
	for _, s := range servers {
		switch attempt, err := strconv.ParseUint(s.Labels[tagAttempt], 10, 32); {
		case err != nil, uint32(attempt) == r.GetAttempt():
			return &s, nil
		case uint32(attempt) > r.GetAttempt():
			return nil, unknown("machine %s has been launched by a later attempt", r.GetMachineId())
		}
	}
	return nil, p.Terminate(ctx, r.GetMachineId(), "")
}

// create creates the server with the slot's existing kept disks, unless a concurrent call is faster.
func (p *Provider) create(ctx context.Context, l provider.LaunchRequest) error {
	r := l.Request
	inherited, err := p.inherit(ctx, r)
	if err != nil {
		return err
	}
	request, err := p.createRequest(l, inherited)
	if err != nil {
		return err
	}
	var s started
	_, err = p.call(ctx, http.MethodPost, "/servers", request, &s)
	switch {
	case hcloud.IsError(err, hcloud.ErrorCodeUniquenessError):
		return nil
	case err != nil:
		return provider.InvalidIfMissing(err)
	}
	failure := p.await(ctx, s)
	if failure == nil || provider.KindOf(failure) == provider.Unknown {
		return failure
	}
	// Hetzner removes a server that it could not create. Only then may the caller try elsewhere.
	if servers, err := p.serversOf(ctx, r.GetMachineId()); err != nil || len(servers) > 0 {
		return provider.Uncertain(failure)
	}
	return provider.InvalidIfMissing(failure)
}

func (p *Provider) createRequest(l provider.LaunchRequest, inherited []keptVolume) (*schema.ServerCreateRequest, error) {
	r, c := l.Request, l.Request.GetChoice()
	var malformed error
	id := func(text string) int64 {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			malformed = invalid("the launch request of %s has %q for an ID", r.GetMachineId(), text)
		}
		return n
	}
	request := &schema.ServerCreateRequest{
		Name: serverName(r), ServerType: schema.IDOrName{Name: c.GetType()}, Image: schema.IDOrName{ID: id(c.GetImage())},
		Location: c.GetZone(), Networks: []int64{id(c.GetNetwork())}, Labels: p.labelsOf(provider.MachineTags(r)),
		UserData: withScript(l.UserData, firstBoot(r, inherited)),
		// Both kinds of public addresses are on unless they are turned off.
		PublicNet: &schema.ServerCreatePublicNet{EnableIPv4: r.GetPlacement().GetPublicAddress()},
	}
	(*request.Labels)[tagAttempt], (*request.Labels)[tagNetwork] = strconv.Itoa(int(r.GetAttempt())), c.GetNetwork()
	for _, group := range c.GetGroups() {
		request.Firewalls = append(request.Firewalls, schema.ServerCreateFirewalls{Firewall: id(group)})
	}
	if key := c.GetExtra()[extraKey]; key != "" {
		request.SSHKeys = []int64{id(key)}
	}
	if group := c.GetExtra()[extraGroup]; group != "" {
		request.PlacementGroup = id(group)
	}
	for _, v := range inherited {
		request.Volumes, request.Automount = append(request.Volumes, v.Raw.ID), new(false)
	}
	return request, malformed
}

// settle waits until the machine's server runs and has its address. server is its last known state, or nil.
func (p *Provider) settle(ctx context.Context, r *provisionrv1.LaunchRequest, server *schema.Server) (*schema.Server, error) {
	wasOff := false
	err := provider.Await(ctx, pollEvery, 4*pollEvery, func() (done bool, err error) {
		if server == nil {
			if server, err = p.launched(ctx, r); err != nil {
				return false, err
			}
		}
		switch {
		case server == nil:
			return false, unknown("server %s has vanished, or has lost its labels", serverName(r))
		case instanceOf(*server).State == provider.Running && instanceOf(*server).Address.IsValid():
			return true, nil
		case server.Status == string(hcloud.ServerStatusOff) && wasOff: // Every new server is off for a moment.
			err = p.act(ctx, pathOf("servers", server.ID)+"/actions/poweron", nil)
		}
		wasOff, server = server.Status == string(hcloud.ServerStatusOff), nil
		return false, err
	})
	return server, err
}
