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
	server, err := p.serverOfAttempt(ctx, r)
	if err != nil {
		return provider.Instance{}, err
	}
	if server == nil {
		if err := p.createServer(ctx, l); err != nil {
			return provider.Instance{}, err
		}
	}
	server, err = p.awaitRunning(ctx, r, server)
	if err == nil {
		err = p.attachVolumes(ctx, r, server)
	}
	if err != nil {
		return provider.Instance{}, provider.Uncertain(err)
	}
	return instanceOf(*server), nil
}

// serverOfAttempt returns the server that this launch attempt has already created, or nil. It deletes a server of an earlier attempt,
// because that server's join token is invalid.
func (p *Provider) serverOfAttempt(ctx context.Context, r *provisionrv1.LaunchRequest) (*schema.Server, error) {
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

// createServer creates the server, and attaches the volumes kept from the slot's previous machine. It also succeeds if a concurrent
// call created the server first.
func (p *Provider) createServer(ctx context.Context, l provider.LaunchRequest) error {
	r := l.Request
	inherited, err := p.inheritVolumes(ctx, r)
	if err != nil {
		return err
	}
	request, err := p.createRequest(l, inherited)
	if err != nil {
		return err
	}
	var s startedActions
	_, err = p.call(ctx, http.MethodPost, "/servers", request, &s)
	switch {
	case hcloud.IsError(err, hcloud.ErrorCodeUniquenessError):
		return nil
	case err != nil:
		return provider.InvalidIfMissing(err)
	}
	failure := p.awaitActions(ctx, s)
	if failure == nil || provider.KindOf(failure) == provider.Unknown {
		return failure
	}
	// Hetzner removes a server that it could not create. Report a definite failure, which lets the caller try another choice, only if
	// the server is gone.
	if servers, err := p.serversOf(ctx, r.GetMachineId()); err != nil || len(servers) > 0 {
		return provider.Uncertain(failure)
	}
	return provider.InvalidIfMissing(failure)
}

func (p *Provider) createRequest(l provider.LaunchRequest, inherited []keptVolume) (*schema.ServerCreateRequest, error) {
	r, c := l.Request, l.Request.GetChoice()
	var malformed error
	parseID := func(text string) int64 {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			malformed = invalid("the launch request of %s has %q for an ID", r.GetMachineId(), text)
		}
		return n
	}
	request := &schema.ServerCreateRequest{
		Name: serverName(r), ServerType: schema.IDOrName{Name: c.GetType()}, Image: schema.IDOrName{ID: parseID(c.GetImage())},
		Location: c.GetZone(), Networks: []int64{parseID(c.GetNetwork())}, Labels: p.labelsOf(provider.MachineTags(r)),
		UserData: withScript(l.UserData, firstBootScript(r, inherited)),
		// Hetzner enables public IPv4 and IPv6 addresses unless the request disables them.
		PublicNet: &schema.ServerCreatePublicNet{EnableIPv4: r.GetPlacement().GetPublicAddress()},
	}
	(*request.Labels)[tagAttempt] = strconv.Itoa(int(r.GetAttempt()))
	(*request.Labels)[tagNetwork] = c.GetNetwork()
	for _, group := range c.GetGroups() {
		request.Firewalls = append(request.Firewalls, schema.ServerCreateFirewalls{Firewall: parseID(group)})
	}
	if key := c.GetExtra()[extraSSHKey]; key != "" {
		request.SSHKeys = []int64{parseID(key)}
	}
	if group := c.GetExtra()[extraGroup]; group != "" {
		request.PlacementGroup = parseID(group)
	}
	for _, v := range inherited {
		request.Volumes = append(request.Volumes, v.Raw.ID)
		request.Automount = new(false)
	}
	return request, malformed
}

// awaitRunning waits until the machine's server runs and has its address. It powers the server on if two polls in a row find it off.
// server is its last known state, or nil.
func (p *Provider) awaitRunning(ctx context.Context, r *provisionrv1.LaunchRequest, server *schema.Server) (*schema.Server, error) {
	wasOff := false
	err := provider.Await(ctx, pollEvery, 4*pollEvery, func() (done bool, err error) {
		if server == nil {
			if server, err = p.serverOfAttempt(ctx, r); err != nil {
				return false, err
			}
		}
		switch {
		case server == nil:
			return false, unknown("server %s has vanished, or has lost its labels", serverName(r))
		case instanceOf(*server).State == provider.Running && instanceOf(*server).Address.IsValid():
			return true, nil
		case server.Status == string(hcloud.ServerStatusOff) && wasOff: // Every new server is off for a moment.
			err = p.postAndWait(ctx, pathOf("servers", server.ID)+"/actions/poweron", nil)
		}
		wasOff = server.Status == string(hcloud.ServerStatusOff)
		server = nil // Fetch it again in the next poll.
		return false, err
	})
	return server, err
}
