package hetzner

import (
	"context"
	"fmt"
	"iter"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// linger is the least age at which a server is deleted. Servers are billed by the started hour, so it costs nothing.
const linger = time.Minute

// List implements provider.Provider.
func (p *Provider) List(ctx context.Context) iter.Seq2[provider.Instance, error] {
	return provider.ListAll(func() (all []provider.Instance, err error) {
		ctx := forListing(ctx)
		servers, err := p.servers(ctx, labels{provider.TagMachine: ""})
		if err != nil {
			return nil, err
		}
		left, err := p.sweep(ctx)
		if err != nil {
			return nil, err
		}
		for _, s := range servers {
			all = append(all, instanceOf(s))
		}
		return driver.WithLeftovers(all, left), nil
	})
}

func (p *Provider) servers(ctx context.Context, with labels) ([]schema.Server, error) {
	return owned(ctx, p, "servers", with, func(s schema.Server) (int64, labels) { return s.ID, s.Labels })
}

// serversOf returns a machine's server, and the copies that somebody may have made of it.
func (p *Provider) serversOf(ctx context.Context, machineID string) ([]schema.Server, error) {
	return p.servers(ctx, labels{provider.TagMachine: machineID})
}

func instanceOf(s schema.Server) provider.Instance {
	// A stopped machine may be replaced, so the status unknown, and any new one, must not count as that.
	i := provider.Instance{MachineID: s.Labels[provider.TagMachine], ProviderID: idText(s.ID), State: provider.Running}
	switch hcloud.ServerStatus(s.Status) {
	case hcloud.ServerStatusInitializing, hcloud.ServerStatusStarting, hcloud.ServerStatusRebuilding:
		i.State = provider.Starting
	case hcloud.ServerStatusOff, hcloud.ServerStatusStopping, hcloud.ServerStatusDeleting:
		i.State = provider.Stopped
	}
	i.Public, _ = netip.ParseAddr(s.PublicNet.IPv4.IP)
	for _, private := range s.PrivateNet {
		if idText(private.Network) == s.Labels[tagNetwork] {
			i.Address, _ = netip.ParseAddr(private.IP) // The zero address is unknown.
		}
	}
	return i
}

// serverAPI implements driver.InstanceAPI.
type serverAPI struct{ *Provider }

func (p serverAPI) FindInstances(ctx context.Context, machineID, _ string) (all []driver.Instance[schema.Server], err error) {
	servers, err := p.serversOf(ctx, machineID)
	for _, s := range servers {
		all = append(all, driver.Instance[schema.Server]{ID: idText(s.ID), Ending: s.Status == string(hcloud.ServerStatusDeleting), Raw: s})
	}
	return all, err
}

// DeleteInstance waits until the server's volumes are detached.
func (p serverAPI) DeleteInstance(ctx context.Context, s schema.Server, _ bool) error {
	if err := p.shutDown(ctx, s); err != nil {
		return err
	}
	if err := provider.Sleep(ctx, min(linger, time.Until(s.Created.Add(linger)))); err != nil {
		return unknown("waiting to delete server %s: %w", s.Name, err)
	}
	deletion, err := p.start(ctx, http.MethodDelete, pathOf("servers", s.ID), nil)
	if err != nil || len(s.Volumes) == 0 {
		return unlessAbsent(err)
	}
	return provider.Uncertain(p.await(ctx, deletion))
}

// shutDown lets a server finish writing if any of its volumes outlives it.
func (p serverAPI) shutDown(ctx context.Context, s schema.Server) error {
	if len(s.Volumes) == 0 || s.Status == string(hcloud.ServerStatusOff) {
		return nil
	}
	machine := s.Labels[provider.TagMachine]
	own, err := p.volumes(ctx, labels{provider.TagMachine: machine})
	outlives := func(id int64) bool {
		return !slices.ContainsFunc(own, func(v schema.Volume) bool { return v.ID == id })
	}
	if err != nil || !slices.ContainsFunc(s.Volumes, outlives) {
		return err
	}
	return driver.Guest{
		Machine: machine, Poll: pollEvery, Log: p.config.Logger,
		// The action tells only that the button was pressed (the reference, "Shutdown a Server").
		Ask: func() error {
			_, err := p.call(ctx, http.MethodPost, pathOf("servers", s.ID)+"/actions/shutdown", nil, nil)
			return err
		},
		Off: func() (bool, error) {
			var now schema.ServerGetResponse
			_, err := p.call(ctx, http.MethodGet, pathOf("servers", s.ID), nil, &now)
			return now.Server.Status == string(hcloud.ServerStatusOff) || provider.KindOf(err) == provider.NotFound, unlessAbsent(err)
		},
	}.ShutDown(ctx)
}

// RestartInstance cuts the power.
func (p serverAPI) RestartInstance(ctx context.Context, s schema.Server) error {
	return p.act(ctx, pathOf("servers", s.ID)+"/actions/reset", nil)
}

func (p serverAPI) StartInstance(ctx context.Context, s schema.Server) error {
	switch hcloud.ServerStatus(s.Status) {
	case hcloud.ServerStatusOff:
		return p.act(ctx, pathOf("servers", s.ID)+"/actions/poweron", nil)
	case hcloud.ServerStatusStopping:
		return unknown("cannot start server %s yet: it is still stopping", s.Name)
	}
	return nil
}

// ReadConsole says where to look, because Hetzner keeps no text of a console.
func (serverAPI) ReadConsole(_ context.Context, s schema.Server) (string, error) {
	return fmt.Sprintf("Hetzner has only a graphical console: open that of server %s, which is %s, in the Hetzner Console\n",
		s.Name, s.Status), nil
}
