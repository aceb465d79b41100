package sshd

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/sshport"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/port"
	"github.com/provisionr/provisionr/internal/times"
)

// maxBanner is the longest first line of a server (RFC 4253 section 4.2).
const maxBanner = 255

// OwnPort returns the port that the machine's own configuration gives sshd. It returns 0 if sshd is on port 22, or the pool has moved it.
func OwnPort(s *desired.State, h *host.Host) uint32 {
	own := sshport.Own(s, h)
	if sshport.Current(h) != port.SSH || slices.Contains(own, port.SSH) {
		return 0
	}
	return uint32(own[0])
}

// listening is the resource for one step of changing sshd's port: it makes sshd listen on both the current and the new port. Package
// sshport describes all steps.
type listening struct {
	*config
	state *desired.State
	// waitForBanner waits until sshd answers at an address.
	waitForBanner func(ctx context.Context, address string) error
}

func newListening(s *desired.State, h *host.Host) *listening {
	c := newConfig(s, h)
	c.ports, c.portRecord = sshport.Both(s, h), sshport.Note(sshport.Current(h))
	c.after = append(c.after, sshport.Opening, labelName)
	return &listening{config: c, state: s, waitForBanner: awaitBanner}
}

// Name implements converge.Resource.
func (l *listening) Name() string { return sshport.Listening }

// Traits implements converge.Resource.
func (l *listening) Traits() converge.Traits {
	traits := l.config.Traits()
	traits.Guard = l.guard
	return traits
}

// Check implements converge.Resource.
func (l *listening) Check(ctx context.Context) (converge.Change, error) {
	if !sshport.Moving(l.state, l.host) {
		return converge.Change{}, nil
	}
	return l.config.Check(ctx)
}

// Apply adds the new port and connects to it locally. The usual confirmation from outside is not enough, because the manifest's
// firewall (sshFrom) may block every host that could give it.
func (l *listening) Apply(ctx context.Context) error {
	wanted := sshport.Wanted(l.state)
	if err := l.config.Apply(ctx); err != nil {
		return err
	}
	if err := l.waitForBanner(ctx, net.JoinHostPort(l.state.Machine.GetAddress(), strconv.Itoa(int(wanted)))); err != nil {
		return errs.New(errs.Conflict, "sshd stays on port %d, because it does not answer on port %d: %w", l.ports[0], wanted, err).
			WithHint("see with ss -ltnp whether another program has the port, or choose another ssh.port")
	}
	return nil
}

// guard names both ports for the connectivity check after Apply. The agent undoes the change if that check fails.
func (l *listening) guard() converge.Guard {
	g := l.config.guard()
	g.Inbound, g.Opens = l.ports, sshport.Wanted(l.state)
	return g
}

// awaitBanner connects until sshd answers. A refusal is tried again, because the port is closed during a reload.
func awaitBanner(ctx context.Context, address string) error {
	dialer := net.Dialer{Timeout: prove.OwnPortTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	for began := time.Now(); err != nil && time.Since(began) < prove.OwnPortTimeout && times.Sleep(ctx, maxReloadTime/10); {
		conn, err = dialer.DialContext(ctx, "tcp", address)
	}
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(prove.OwnPortTimeout)); err != nil {
		return err
	}
	if line, _ := bufio.NewReader(io.LimitReader(conn, maxBanner)).ReadString('\n'); !strings.HasPrefix(line, "SSH-") {
		return errs.New(errs.Conflict, "something else does")
	}
	return nil
}

// socketFiles returns the drop-ins that put sshd's socket on the ports. Only Ubuntu derives the socket from sshd's configuration, and
// the name sorts after what its generator writes.
func socketFiles(ports []uint16) (files []conffile.File) {
	content := []byte("# Managed by provisionr-agent.\n[Socket]\nBindIPv6Only=both\nListenStream=\n")
	for _, number := range ports {
		content = fmt.Appendf(content, "ListenStream=%d\n", number)
	}
	for _, name := range unitNames {
		path := "/etc/systemd/system/" + name + ".socket.d/provisionr.conf"
		files = append(files, conffile.File{Path: path, Content: content, Absent: len(ports) == 0})
	}
	return files
}

// portFiles returns the files that hold ports, apart from sshd's own drop-in.
func (c *config) portFiles() []conffile.File { return append(socketFiles(c.ports), c.portRecord) }

// rebinds reports whether applying the configuration changes the addresses that sshd listens on.
func (c *config) rebinds() bool {
	return c.listens || slices.ContainsFunc(socketFiles(c.ports), func(f conffile.File) bool {
		diff, err := conffile.Check(c.host, &f)
		return diff != "" || err != nil
	})
}
