package host

import (
	"context"
	"errors"
	"net"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/errs"
)

// runChildren runs each server of a development cluster as a child process until ctx ends. program is the path of this executable.
func (f *devFlags) runChildren(ctx context.Context, s render.Streams, program string) error {
	children := newSupervisor(s, program)
	running, stop := context.WithCancel(ctx)
	defer children.wait()
	defer stop()

	err := f.startServers(running, children)
	if ctx.Err() != nil {
		return nil
	}
	if err != nil {
		return err
	}
	if err := f.announceReady(s); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// startServers returns when all servers are ready. Existing members start together, because none of them is ready without a
// majority. New servers then join one at a time.
func (f *devFlags) startServers(ctx context.Context, children *supervisor) error {
	var existing, added []*serverFlags
	for n := 1; n <= f.servers; n++ {
		if m := f.member(n); m.joined() {
			existing = append(existing, m)
		} else {
			added = append(added, m)
		}
	}
	if len(existing) > 0 && existing[0].name != firstServer {
		return errs.New(errs.Conflict, "cannot start: the first server of %s is missing", f.data).
			WithHint("remove the cluster with `provisionr dev down` and start again")
	}
	for _, m := range existing {
		if err := f.startServer(ctx, children, m); err != nil {
			return err
		}
	}
	for _, m := range added {
		if err := children.awaitReady(ctx); err != nil {
			return err
		}
		if err := f.startServer(ctx, children, m); err != nil {
			return err
		}
	}
	return children.awaitReady(ctx)
}

// startServer starts one server without waiting for it. All but the first listen on the gateway address that the first one
// creates, and need a join token if they are new.
func (f *devFlags) startServer(ctx context.Context, children *supervisor, m *serverFlags) (err error) {
	if m.name == firstServer {
		return children.start(ctx, m)
	}
	if err := await(ctx, children.failed, f.gatewayIsUp); err != nil {
		return err
	}
	if !m.joined() {
		m.joinAddress = f.api()
		if m.joinToken, err = f.joinToken(ctx, children.program); err != nil {
			return err
		}
	}
	return children.start(ctx, m)
}

// gatewayIsUp reports whether this host has its address on the machines' network, or needs none.
func (f *devFlags) gatewayIsUp() bool {
	gateway := f.gateway()
	if gateway == "" {
		return true
	}
	addresses, err := net.InterfaceAddrs()
	return err == nil && slices.ContainsFunc(addresses, func(a net.Addr) bool { return strings.HasPrefix(a.String(), gateway+"/") })
}

// args returns the command line that runs this server.
func (m *serverFlags) args() []string {
	args := []string{
		"server", "--name", m.name, "--data", m.data, "--advertise", m.advertise, "--cluster", m.clusterName,
		"--domain", m.domain, "--listen", strings.Join(m.listen, ","), "--cache", m.cache, "--local-cidr", m.cidr,
		"--api-port", port(m.ports.API), "--agent-port", port(m.ports.Agent), "--member-port", port(m.ports.Member), "--dns-port", port(m.ports.DNS),
		"--ds-resolver", "none",
		"--hold-feature-level=false", "--dev",
	}
	if m.agentDir != "" {
		args = append(args, "--agent-dir", m.agentDir)
	}
	if m.joinAddress != "" {
		args = append(args, "--join-address", m.joinAddress)
	}
	if m.bootstrap {
		args = append(args, "--bootstrap")
	}
	if m.local {
		args = append(args, "--local")
	}
	for network, host := range m.networkHosts {
		args = append(args, "--network-host", network+"="+host)
	}
	if oidc := m.access.oidc; oidc.Issuer != "" {
		args = append(args, "--oidc-issuer", oidc.Issuer, "--oidc-client-id", oidc.ClientID)
	}
	for _, target := range m.notify {
		args = append(args, "--notify", target)
	}
	for _, file := range m.notifyFiles {
		args = append(args, "--notify-file", file)
	}
	for _, plugin := range m.plugins {
		args = append(args, "--plugin", plugin)
	}
	return args
}

func port(p uint16) string { return strconv.Itoa(int(p)) }

// joinToken creates a join token through the command line, as an administrator would.
func (f *devFlags) joinToken(ctx context.Context, program string) (string, error) {
	cmd := exec.CommandContext(ctx, program, "--context", f.name, "cluster", "join-token")
	out, err := cmd.Output()
	if err != nil {
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			err = errors.New(strings.TrimSpace(string(exit.Stderr)))
		}
		return "", errs.New(errs.Unavailable, "cannot get a join token: %w", err)
	}
	fields := strings.Fields(string(out))
	i := slices.IndexFunc(fields, func(f string) bool { return strings.HasPrefix(f, "pvj_") })
	if i < 0 {
		return "", errs.New(errs.Internal, "cannot get a join token: none was printed")
	}
	return fields[i], nil
}
