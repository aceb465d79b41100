package cli

import (
	"cmp"
	"context"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/findings"
	"github.com/provisionr/provisionr/internal/spec"
)

// resources are the kinds of `get`, in the order of its help.
func resources() []resource {
	return []resource{
		{"pools", []string{"pool"}, getPools, poolView, &provisionrv1.Pool{}},
		{"machines", []string{"machine", "m"}, getMachines, machineView, &provisionrv1.Machine{}},
		{"slots", []string{"slot"}, getSlots, slotView, &provisionrv1.Slot{}},
		{"zones", []string{"zone"}, getZones, zoneView, &provisionrv1.Zone{}},
		{"networks", []string{"network", "net"}, getNetworks, networkView, &provisionrv1.Network{}},
		{"providers", []string{"provider"}, getProviders, providerView, &provisionrv1.Provider{}},
		{"vpns", []string{"vpn"}, getVpns, vpnView, &provisionrv1.Vpn{}},
		{"vpn-peers", []string{"vpn-peer", "vpnpeer", "vpnpeers"}, getVpnPeers, vpnPeerView, &provisionrv1.VpnPeer{}},
		{"secrets", []string{"secret"}, getSecrets, secretView, &provisionrv1.SecretInfo{}},
		{"workflows", []string{"workflow"}, getWorkflows, workflowView, &provisionrv1.Workflow{}},
		{"workflow-runs", []string{"workflow-run", "run", "runs"}, getRuns, runView, &provisionrv1.WorkflowRun{}},
		{"events", []string{"event"}, getEvents, eventView, &provisionrv1.Event{}},
		{"users", []string{"user"}, getUsers, userView, &provisionrv1.User{}},
		{"tokens", []string{"token"}, getTokens, tokenView, &provisionrv1.Token{}},
	}
}

func getPools(ctx context.Context, c *client, _ string, _ bool) ([]proto.Message, error) {
	r, err := c.Pools.ListPools(ctx, &provisionrv1.ListPoolsRequest{})
	return messages(r.GetPools()), err
}

func poolView() view {
	return view{kind: "pool", name: namedBy[*provisionrv1.Pool], wide: 7,
		header: []string{"NAME", "READY", "UP-TO-DATE", "SIZE", "STATE", "AGE", "MESSAGE", "PROVIDER", "ZONE", "NETWORK", "GENERATION"},
		row: rowOf(func(p *provisionrv1.Pool) []any {
			s, state := p.GetSpec(), poolCell(p.GetStatus().GetState())
			if p.GetMetadata().GetDeleted() != nil {
				state = cell{"deleting", yellow}
			}
			return []any{p.GetMetadata().GetName(), dec(findings.Ready(p.GetStatus())), dec(findings.UpToDate(p.GetStatus())), dec(s.GetSize()),
				state, age(p.GetMetadata().GetCreated()), p.GetStatus().GetMessage(),
				orDash(s.GetProvider()), orDash(s.GetZone()), orDash(s.GetNetwork()), dec(p.GetMetadata().GetGeneration())}
		})}
}

func getMachines(ctx context.Context, c *client, pool string, gone bool) ([]proto.Message, error) {
	r, err := c.Machines.ListMachines(ctx, &provisionrv1.ListMachinesRequest{Pool: pool, Gone: gone})
	return messages(sortedMachines(r.GetMachines())), err
}

func machineView() view {
	return view{kind: "machine", name: func(m proto.Message) string { return findings.Name(m.(*provisionrv1.Machine)) }, wide: 6,
		header: []string{"NAME", "POOL", "PHASE", "ADDRESS", "AGE", "MESSAGE", "ID", "FQDN", "PROVIDER", "AGENT", "GENERATION"},
		row: rowOf(func(m *provisionrv1.Machine) []any {
			s := m.GetStatus()
			return []any{findings.Name(m), m.GetSpec().GetPool(), phaseCell(s.GetPhase()), orDash(s.GetAddress()), age(m.GetMetadata().GetCreated()),
				machineMessage(m), m.GetMetadata().GetName(), m.GetSpec().GetFqdn(), m.GetSpec().GetProvider(),
				orDash(s.GetAgent().GetVersion()), dec(cmp.Or(s.GetProvenGeneration(), s.GetAgent().GetPoolGeneration()))}
		})}
}

func getSlots(ctx context.Context, c *client, pool string, _ bool) ([]proto.Message, error) {
	list, err := slots(ctx, c, pool)
	return messages(list), err
}

func slotView() view {
	return view{kind: "slot", name: namedBy[*provisionrv1.Slot], wide: 5,
		header: []string{"NAME", "POOL", "HOLDER", "HEIR", "FQDN"},
		row: rowOf(func(s *provisionrv1.Slot) []any {
			return []any{s.GetMetadata().GetName(), s.GetPool(), orDash(s.GetHolder()), orDash(s.GetHeir()), s.GetFqdn()}
		})}
}

func getZones(ctx context.Context, c *client, _ string, _ bool) ([]proto.Message, error) {
	r, err := c.Infra.ListZones(ctx, &provisionrv1.ListInfraRequest{})
	return messages(r.GetZones()), err
}

func zoneView() view {
	return view{kind: "zone", name: namedBy[*provisionrv1.Zone], wide: 4,
		header: []string{"NAME", "DOMAIN", "TTL", "RECORDS"},
		row: rowOf(func(z *provisionrv1.Zone) []any {
			return []any{z.GetMetadata().GetName(), z.GetSpec().GetDomain(), dec(z.GetSpec().GetTtl()), dec(len(z.GetSpec().GetRecords()))}
		})}
}

func getNetworks(ctx context.Context, c *client, _ string, _ bool) ([]proto.Message, error) {
	r, err := c.Infra.ListNetworks(ctx, &provisionrv1.ListInfraRequest{})
	return messages(r.GetNetworks()), err
}

func networkView() view {
	return view{kind: "network", name: namedBy[*provisionrv1.Network], wide: 5,
		header: []string{"NAME", "CIDR", "GATEWAY", "PROVIDER", "ID", "SUBNETS", "MANAGED", "NTP", "DNS", "HTTP PROXY"},
		row: rowOf(func(n *provisionrv1.Network) []any {
			s, managed := n.GetSpec(), "no"
			if s.GetManaged() {
				managed = "yes"
			}
			return []any{n.GetMetadata().GetName(), orDash(s.GetCidr()), orDash(s.GetGateway()), orDash(s.GetProvider()), orDash(s.GetId()),
				orDash(strings.Join(s.GetSubnets(), ",")), managed, orDash(strings.Join(s.GetNtpServers(), ",")),
				orDash(strings.Join(s.GetDnsServers(), ",")), orDash(s.GetHttpProxy())}
		})}
}

func getProviders(ctx context.Context, c *client, _ string, _ bool) ([]proto.Message, error) {
	r, err := c.Infra.ListProviders(ctx, &provisionrv1.ListInfraRequest{})
	return messages(r.GetProviders()), err
}

func providerView() view {
	return view{kind: "provider", name: namedBy[*provisionrv1.Provider], wide: 4,
		header: []string{"NAME", "KIND", "REGION", "OWNER", "CALLS/S", "ACCOUNT"},
		row: rowOf(func(p *provisionrv1.Provider) []any {
			calls := "-"
			if n := p.GetSpec().GetCallsPerSecond(); n > 0 {
				calls = strconv.FormatFloat(n, 'g', -1, 64)
			}
			account := cell{cmp.Or(p.GetStatus().GetAccount(), "-"), plain}
			if other := p.GetStatus().GetOtherAccount(); other != "" {
				account = cell{p.GetStatus().GetAccount() + ", but reaches " + other, red}
			}
			return []any{p.GetMetadata().GetName(), orDash(spec.ProviderKind(p)), orDash(spec.Region(p)), orDash(spec.Owner(p)), calls, account}
		})}
}

func getEvents(ctx context.Context, c *client, pool string, _ bool) ([]proto.Message, error) {
	r, err := c.Events.ListEvents(ctx, &provisionrv1.ListEventsRequest{Pool: pool})
	return messages(r.GetEvents()), err
}

func eventView() view {
	return view{kind: "event", name: func(m proto.Message) string { return dec(m.(*provisionrv1.Event).GetVersion().GetIndex()) }, wide: 4,
		header: []string{"AGE", "ABOUT", "REASON", "MESSAGE", "BY", "INDEX"},
		row: rowOf(func(e *provisionrv1.Event) []any {
			reason := cell{e.GetReason(), plain}
			if e.GetWarning() {
				reason.style = red
			}
			return []any{age(e.GetTime()), orDash(eventSubject(e)), reason, eventText(e), orDash(e.GetCaller().GetName()), dec(e.GetVersion().GetIndex())}
		})}
}

// eventSubject is the machine, else the pool, that an event is about.
func eventSubject(e *provisionrv1.Event) string {
	return cmp.Or(e.GetSlot(), e.GetMachine(), e.GetPool())
}

func getUsers(ctx context.Context, c *client, _ string, _ bool) ([]proto.Message, error) {
	r, err := c.Access.ListUsers(ctx, &provisionrv1.ListUsersRequest{})
	return messages(r.GetUsers()), err
}

func userView() view {
	return view{kind: "user", name: namedBy[*provisionrv1.User], wide: 4,
		header: []string{"NAME", "ROLE", "STATE", "AGE"},
		row: rowOf(func(u *provisionrv1.User) []any {
			state := cell{"enabled", green}
			if u.GetSpec().GetDisabled() {
				state = cell{"disabled", red}
			}
			return []any{u.GetMetadata().GetName(), rolesText(u.GetSpec().GetRole(), u.GetSpec().GetGrants()), state, age(u.GetMetadata().GetCreated())}
		})}
}

func getTokens(ctx context.Context, c *client, _ string, _ bool) ([]proto.Message, error) {
	r, err := c.Access.ListTokens(ctx, &provisionrv1.ListTokensRequest{})
	return messages(r.GetTokens()), err
}

func tokenView() view {
	return view{kind: "token", name: namedBy[*provisionrv1.Token], wide: 5,
		header: []string{"NAME", "USER", "ROLE", "AGE", "EXPIRES"},
		row: rowOf(func(t *provisionrv1.Token) []any {
			expires := "never"
			if t.GetExpires() != nil {
				expires = t.GetExpires().AsTime().Local().Format("2006-01-02 15:04")
			}
			return []any{t.GetMetadata().GetName(), userText(t.GetUser(), t.GetSession().GetPerson()), tokenRolesText(t), age(t.GetMetadata().GetCreated()), expires}
		})}
}
