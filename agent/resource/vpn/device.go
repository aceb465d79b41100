package vpn

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/provisionr/provisionr/internal/machine/rtnl"
)

const (
	// keepaliveEvery keeps the usual NAT mappings for UDP open.
	keepaliveEvery = 25 * time.Second
	// staleHandshake is WireGuard's REJECT_AFTER_TIME. A peer with a more recent handshake keeps its endpoint, since it may have roamed.
	staleHandshake = 3 * time.Minute
	// shownKey is the length of an abbreviated public key.
	shownKey = 8
	// deviceTimeout bounds a request to WireGuard.
	deviceTimeout = 10 * time.Second
)

// requestLock is a semaphore that is held while a request runs. wgctrl cannot be interrupted, so a request to a frozen user-space
// process is abandoned. It ends when that process answers or exits, and until then no other request starts.
var requestLock = make(chan struct{}, 1)

// callWireGuard runs a request to the kernel's WireGuard or the user-space process, whichever has the interface.
func callWireGuard(timeout time.Duration, request func(*wgctrl.Client) (*wgtypes.Device, error)) (*wgtypes.Device, error) {
	deadline, errTimeout := time.After(timeout), fmt.Errorf("no answer within %s", timeout)
	select {
	case requestLock <- struct{}{}:
	case <-deadline:
		return nil, errTimeout
	}
	var d *wgtypes.Device
	done := make(chan error, 1)
	go func() {
		defer func() { <-requestLock }()
		c, err := wgctrl.New()
		if err == nil {
			defer c.Close()
			d, err = request(c)
		}
		done <- err
	}()
	select {
	case err := <-done:
		return d, err
	case <-deadline:
		return nil, errTimeout
	}
}

func readDevice() (*wgtypes.Device, error) {
	d, err := callWireGuard(deviceTimeout, func(c *wgctrl.Client) (*wgtypes.Device, error) { return c.Device(Link) })
	if err != nil {
		return nil, fmt.Errorf("cannot ask WireGuard for %s: %w", Link, err)
	}
	return d, nil
}

func configureDevice(change wgtypes.Config) error {
	_, err := callWireGuard(deviceTimeout, func(c *wgctrl.Client) (*wgtypes.Device, error) { return nil, c.ConfigureDevice(Link, change) })
	if err != nil {
		return fmt.Errorf("cannot configure WireGuard on %s: %w", Link, err)
	}
	return nil
}

// compare returns the required change and its diff, which is empty if the device is correct.
func (c *config) compare(d *wgtypes.Device, key wgtypes.Key, now time.Time) (change wgtypes.Config, lines []string) {
	if d.PrivateKey != key {
		change.PrivateKey = &key
		lines = append(lines, "private key: differs from the machine's")
	}
	if d.ListenPort != c.port {
		change.ListenPort = &c.port
		lines = append(lines, fmt.Sprintf("-port %d", d.ListenPort), fmt.Sprintf("+port %d", c.port))
	}
	present := make(map[wgtypes.Key]*wgtypes.Peer)
	for i := range d.Peers {
		present[d.Peers[i].PublicKey] = &d.Peers[i]
	}
	for i := range c.peers {
		p := &c.peers[i]
		pc, differs := p.compare(present[p.key], c.keepalive, now)
		if len(differs) > 0 {
			change.Peers = append(change.Peers, pc)
			lines = append(lines, differs...)
		}
		delete(present, p.key)
	}
	for i := range d.Peers {
		if k := d.Peers[i].PublicKey; present[k] != nil {
			change.Peers = append(change.Peers, wgtypes.PeerConfig{PublicKey: k, Remove: true})
			lines = append(lines, "-peer "+abbreviate(k))
		}
	}
	return change, lines
}

// compare is like config.compare for one peer. A nil have means that the peer is missing.
func (p *peer) compare(have *wgtypes.Peer, keepalive bool, now time.Time) (wgtypes.PeerConfig, []string) {
	interval := time.Duration(0)
	if (keepalive || p.keepalive) && p.endpoint.IsValid() {
		interval = keepaliveEvery
	}
	whole := wgtypes.PeerConfig{PublicKey: p.key, PersistentKeepaliveInterval: &interval, ReplaceAllowedIPs: true}
	if p.endpoint.IsValid() {
		whole.Endpoint = net.UDPAddrFromAddrPort(p.endpoint)
	}
	for _, a := range p.allowed {
		whole.AllowedIPs = append(whole.AllowedIPs, *rtnl.IPNet(a))
	}
	name := p.name + " " + abbreviate(p.key)
	if have == nil {
		return whole, []string{fmt.Sprintf("+peer %s endpoint %s allowed %s", name, formatEndpoint(p.endpoint), formatRanges(p.allowed))}
	}
	pc := wgtypes.PeerConfig{PublicKey: p.key, UpdateOnly: true}
	var lines []string
	if allowed := allowedOf(have); !slices.Equal(allowed, p.allowed) {
		pc.ReplaceAllowedIPs, pc.AllowedIPs = true, whole.AllowedIPs
		lines = append(lines, fmt.Sprintf("-peer %s allowed %s", name, formatRanges(allowed)),
			fmt.Sprintf("+peer %s allowed %s", name, formatRanges(p.allowed)))
	}
	if was := have.PersistentKeepaliveInterval; was != interval {
		pc.PersistentKeepaliveInterval = &interval
		lines = append(lines, fmt.Sprintf("-peer %s keepalive %s", name, was), fmt.Sprintf("+peer %s keepalive %s", name, interval))
	}
	endpoint := have.Endpoint.AddrPort()
	endpoint = netip.AddrPortFrom(endpoint.Addr().Unmap(), endpoint.Port())
	if p.endpoint.IsValid() && endpoint != p.endpoint && now.Sub(have.LastHandshakeTime) > staleHandshake {
		pc.Endpoint = whole.Endpoint
		lines = append(lines, fmt.Sprintf("-peer %s endpoint %s", name, formatEndpoint(endpoint)),
			fmt.Sprintf("+peer %s endpoint %s", name, formatEndpoint(p.endpoint)))
	}
	return pc, lines
}

// allowedOf returns the ranges behind a peer, sorted.
func allowedOf(p *wgtypes.Peer) []netip.Prefix {
	var allowed []netip.Prefix
	for i := range p.AllowedIPs {
		allowed = append(allowed, rtnl.Prefix(&p.AllowedIPs[i]))
	}
	slices.SortFunc(allowed, netip.Prefix.Compare)
	return allowed
}

// abbreviate abbreviates a public key for display.
func abbreviate(key wgtypes.Key) string { return key.String()[:shownKey] }

func formatEndpoint(e netip.AddrPort) string {
	if !e.IsValid() {
		return "none"
	}
	return e.String()
}

func formatRanges(list []netip.Prefix) string {
	var b strings.Builder
	for i, p := range list {
		if i > 0 {
			b.WriteByte(',')
		}
		b.WriteString(p.String())
	}
	return b.String()
}
