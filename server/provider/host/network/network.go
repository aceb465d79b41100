package network

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/host/files"
)

// proxyPort is where the apt proxy listens on every gateway.
const proxyPort = 3142

// Network is the validated configuration of one bridge network on this host. It is also stored on disk as JSON.
type Network struct {
	Name    string       `json:"name"`
	Prefix  netip.Prefix `json:"prefix"`
	Gateway netip.Addr   `json:"gateway"`
	// Routed means that the host forwards traffic, without NAT, between this network and the cluster's other networks on the host. It
	// comes from Network.host_routes, which is false only for networks created by release 0.2.0 or earlier. Once set, it stays set.
	Routed bool `json:"routed,omitempty"`
}

// Parse validates a network's specification. It accepts only IPv4 ranges, because only IPv4 is masqueraded. The gateway defaults to the
// first host address of the range.
func Parse(n *provisionrv1.Network) (Network, error) {
	name, spec := n.GetMetadata().GetName(), n.GetSpec()
	invalid := func(format string, args ...any) (Network, error) {
		return Network{}, provider.Errorf(provider.Invalid, "cannot use network "+name+": "+format, args...)
	}
	if !host.ValidID(name) {
		return invalid("invalid name %q", name)
	}
	prefix, err := netip.ParsePrefix(spec.GetCidr())
	if err != nil {
		return invalid("invalid range: %w", err)
	}
	if !prefix.Addr().Is4() || prefix.Bits() < 8 || prefix.Bits() > 29 {
		return invalid("range %s: networks of a host are IPv4 and between /8 and /29", prefix)
	}
	prefix = prefix.Masked()
	gateway := prefix.Addr().Next()
	if spec.GetGateway() != "" {
		gateway, err = netip.ParseAddr(spec.GetGateway())
		if err != nil || !prefix.Contains(gateway) || gateway == prefix.Addr() {
			return invalid("gateway %q is not a host's address in %s", spec.GetGateway(), prefix)
		}
	}
	return Network{Name: name, Prefix: prefix, Gateway: gateway, Routed: n.GetHostRoutes()}, nil
}

// Config of a Manager.
type Config struct {
	// Cluster is the id of the cluster. Scope is the name that marks the provider's links and nftables table: see [host.Scope]. Both
	// are required.
	Cluster, Scope string
	// Dir contains a record networks/NAME.json for each network, written before its bridge is created, and a lock file. Required.
	Dir string
	// Logger is required.
	Logger *slog.Logger
}

// Manager creates and removes the networks of one provider. It is safe for concurrent use, also by several processes.
type Manager struct {
	config Config

	// mu guards what follows; changed is closed and replaced when a network is added or removed.
	mu       sync.Mutex
	networks map[string]Network
	changed  chan struct{}
}

// Open returns a Manager with the networks recorded in config.Dir. It creates the directory, but changes nothing else on the host.
func Open(config Config) (*Manager, error) {
	m := &Manager{config: config, changed: make(chan struct{})}
	err := os.MkdirAll(m.recordsDir(), 0o700)
	if err != nil {
		return nil, err
	}
	m.networks, err = readNetworks(m.recordsDir())
	return m, err
}

func (m *Manager) recordsDir() string { return filepath.Join(m.config.Dir, "networks") }
func (m *Manager) lockPath() string   { return filepath.Join(m.config.Dir, "networks.lock") }

// sysctlUser returns the name under which a provider registers its use of the raised sysctls: its scope without "provisionr-".
func sysctlUser(scope string) string { return strings.TrimPrefix(scope, host.Scope("", "")) }

// Bridge returns the name of a network's bridge, which fits the 15-character limit for interface names.
func (m *Manager) Bridge(name string) string { return bridgeName(m.config.Cluster, name) }

func bridgeName(cluster, network string) string {
	return "pvr" + host.Digest("bridge", cluster, network)
}

// Find returns the named network, and reports whether it has been set up.
func (m *Manager) Find(name string) (Network, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, ok := m.networks[name]
	return n, ok
}

// Place validates the network and address in a launch request. It returns the network, and the machine's address with the network's
// prefix length, such as 10.0.0.5/24.
func (m *Manager) Place(request *provisionrv1.LaunchRequest) (Network, netip.Prefix, error) {
	n, ok := m.Find(request.GetNetwork())
	if !ok {
		return Network{}, netip.Prefix{}, fmt.Errorf("network %q is not set up on this host", request.GetNetwork())
	}
	address, err := netip.ParseAddr(request.GetAddress())
	if err != nil || !n.Prefix.Contains(address) || address == n.Gateway {
		return Network{}, netip.Prefix{}, fmt.Errorf("invalid address %q in network %s", request.GetAddress(), n.Prefix)
	}
	return n, netip.PrefixFrom(address, n.Prefix.Bits()), nil
}

// Ensure implements a provider's EnsureNetwork. It creates the bridge with the gateway's address, enables forwarding and
// masquerading, and notifies Serve.
func (m *Manager) Ensure(ctx context.Context, object *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	n, err := Parse(object)
	if err != nil {
		return nil, err
	}
	if err := m.ensure(ctx, n); err != nil {
		return nil, host.Unknown("cannot make network "+n.Name+": %w", err)
	}
	resolvers, err := hostResolvers(os.DirFS("/"))
	if err != nil {
		return nil, host.Unknown("cannot make network "+n.Name+": %w", err)
	}
	if len(resolvers) == 0 {
		m.config.Logger.WarnContext(ctx, "host has no resolver that machines can reach: they will only resolve the cluster's names",
			"network", n.Name)
	}
	spec := proto.CloneOf(object.GetSpec())
	spec.Cidr = n.Prefix.String()
	spec.Gateway = n.Gateway.String()
	spec.Managed = true
	spec.NtpServers = []string{n.Gateway.String()}
	spec.HttpProxy = fmt.Sprintf("http://%s", netip.AddrPortFrom(n.Gateway, proxyPort))
	spec.DnsServers = nil
	for _, r := range resolvers {
		spec.DnsServers = append(spec.DnsServers, r.String())
	}
	return spec, nil
}

// ensure sets up the network on the host, writing its record first.
func (m *Manager) ensure(ctx context.Context, n Network) error {
	lock, err := files.Acquire(ctx, m.lockPath(), nil)
	if err != nil {
		return err
	}
	defer lock.Release()
	path := filepath.Join(m.recordsDir(), n.Name+".json")
	bridge := m.Bridge(n.Name)
	var stored Network
	hasRecord := files.ReadJSON(path, &stored) == nil
	addressesDiffer := stored.Prefix != n.Prefix || stored.Gateway != n.Gateway
	if hasRecord && addressesDiffer {
		return provider.Errorf(provider.Invalid, "the range and gateway of network %s cannot change from %s and %s",
			n.Name, stored.Prefix, stored.Gateway)
	}
	if err := checkOverlap(n, bridge); err != nil {
		return err
	}
	// A starting server sets up its own network from its command line, which says nothing of routing.
	n.Routed = n.Routed || stored.Routed
	if n != stored {
		if err := files.WriteJSON(path, n); err != nil {
			return err
		}
	}
	if err := ensureBridge(n, bridge, m.config.Scope, linkGroup(m.config.Cluster, n.Routed)); err != nil {
		return err
	}
	networks, err := readNetworks(m.recordsDir())
	if err != nil {
		return err
	}
	if err := runNft(ctx, ruleset(m.config.Scope, m.config.Cluster, networks)); err != nil {
		return err
	}
	if err := acquireSysctls(ctx, sysctlUser(m.config.Scope)); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !maps.Equal(m.networks, networks) {
		m.networks = networks
		close(m.changed)
		m.changed = make(chan struct{})
	}
	return nil
}

// Release undoes a provider's changes to the host's networking, as a reboot would. It removes the provider's links, including taps, and
// its firewall rules, and releases the raised sysctls. It continues after an error, and can be called again to remove the rest.
func Release(ctx context.Context, scope string) error {
	return errors.Join(removeLinks(scope), removeRules(ctx, scope), releaseSysctls(ctx, sysctlUser(scope)))
}

// Remove calls [Release], and also removes the records from which Serve would set the networks up again.
func (m *Manager) Remove(ctx context.Context) error {
	if err := Release(ctx, m.config.Scope); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(m.recordsDir()), os.RemoveAll(m.lockPath()))
}

func readNetworks(dir string) (map[string]Network, error) {
	networks := map[string]Network{}
	paths, err := filepath.Glob(filepath.Join(dir, "*.json"))
	if err != nil {
		return nil, err
	}
	for _, path := range paths {
		var n Network
		if err := files.ReadJSON(path, &n); errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, fmt.Errorf("cannot read networks: %w", err)
		}
		networks[n.Name] = n
	}
	return networks, nil
}
