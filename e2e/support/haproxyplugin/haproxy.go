package main

import (
	"context"
	"encoding/csv"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// haproxy implements provider.Balancer with HAProxy's runtime API (management guide, section 9.3). A load balancer group is an HAProxy
// backend, and each of its targets is a server in that backend.
type haproxy struct{ socket string }

// server is a row of "show stat".
type server struct{ status, sessions, check string }

// draining reports whether the server is in maintenance mode, in which it finishes its current requests but gets no new ones.
func (s server) draining() bool { return s.status == "MAINT" }

// serverName returns a machine's name in the backend. It includes the port, because a machine is in the backend twice while the port is
// being changed.
func serverName(group *provisionrv1.LoadBalancer, machine *provisionrv1.BalancerTarget) string {
	return fmt.Sprintf("%s:%d", machine.GetMachineId(), group.GetPort())
}

// Targets reports the state of the given machines in a backend. It also deletes the targets that have finished draining, as a cloud's
// load balancer does automatically.
func (h haproxy) Targets(
	ctx context.Context, group *provisionrv1.LoadBalancer, machines []*provisionrv1.BalancerTarget,
) (*provisionrv1.BalancerReport, error) {
	if group.GetPort() == 0 {
		return nil, provider.Errorf(provider.Invalid, "backend %s has no port of its own: set port", group.GetName())
	}
	servers, err := h.servers(ctx, group.GetName())
	if err != nil {
		return nil, err
	}
	report := &provisionrv1.BalancerReport{Targets: map[string]*provisionrv1.BalancerReport_Target{}, ShowsDraining: true}
	for _, m := range machines {
		id := m.GetMachineId()
		switch s, listed := servers[serverName(group, m)]; {
		case !listed:
		case s.draining() && s.sessions == "0":
			if err := h.ChangeTarget(ctx, group, m, provisionrv1.TargetChange_TARGET_CHANGE_REMOVE); err != nil {
				return nil, err
			}
		case s.draining():
			report.Targets[id] = &provisionrv1.BalancerReport_Target{State: provisionrv1.Membership_STATE_DRAINING}
		case strings.HasPrefix(s.status, "UP"):
			report.Targets[id] = &provisionrv1.BalancerReport_Target{State: provisionrv1.Membership_STATE_HEALTHY}
		default:
			report.Targets[id] = &provisionrv1.BalancerReport_Target{State: provisionrv1.Membership_STATE_UNHEALTHY, Detail: s.check}
		}
	}
	return report, nil
}

func (h haproxy) ChangeTarget(
	ctx context.Context, group *provisionrv1.LoadBalancer, machine *provisionrv1.BalancerTarget, change provisionrv1.TargetChange,
) error {
	servers, err := h.servers(ctx, group.GetName())
	if err != nil {
		return err
	}
	s, listed := servers[serverName(group, machine)]
	name := group.GetName() + "/" + serverName(group, machine)
	set := "set server " + name
	// HAProxy assumes that a server that leaves maintenance is healthy. This sequence makes it pass its health checks first.
	enable := []string{set + " state drain", "enable health " + name, set + " health down", set + " state ready"}
	switch {
	case change == provisionrv1.TargetChange_TARGET_CHANGE_ADD && !listed:
		add := fmt.Sprintf("add server %s %s:%d check inter 500ms rise 4 fall 2", name, machine.GetAddress(), group.GetPort())
		return h.runCommands(ctx, "New server registered.", slices.Insert(enable, 0, add)...)
	case change == provisionrv1.TargetChange_TARGET_CHANGE_ADD && s.draining():
		return h.runCommands(ctx, "", enable...)
	case change == provisionrv1.TargetChange_TARGET_CHANGE_DRAIN && listed:
		return h.runCommands(ctx, "", set+" state maint")
	case change == provisionrv1.TargetChange_TARGET_CHANGE_REMOVE && listed:
		return h.runCommands(ctx, "Server deleted.", set+" state maint", "shutdown sessions server "+name, "del server "+name)
	}
	return nil
}

// servers returns the rows of a backend by their names.
func (h haproxy) servers(ctx context.Context, backend string) (map[string]server, error) {
	answer, err := h.roundTrip(ctx, "show stat")
	if err != nil {
		return nil, err
	}
	rows, err := csv.NewReader(strings.NewReader(answer)).ReadAll()
	if err != nil || !strings.HasPrefix(answer, "# pxname,") {
		return nil, provider.Errorf(provider.Unknown, "cannot read HAProxy's statistics: it answers %.100q", answer)
	}
	servers := map[string]server{}
	for _, row := range rows[1:] {
		field := func(name string) string { return row[slices.Index(rows[0], name)] }
		if field("# pxname") == backend {
			servers[field("svname")] = server{status: field("status"), sessions: field("scur"), check: field("check_desc")}
		}
	}
	if _, exists := servers["BACKEND"]; !exists {
		return nil, provider.Errorf(provider.NotFound, "HAProxy has no backend %s", backend)
	}
	return servers, nil
}

// runCommands sends the commands on a single line, so that a crash of the plugin cannot leave them half done. The API has no status
// codes, so the response must equal the text success.
func (h haproxy) runCommands(ctx context.Context, success string, commands ...string) error {
	line := strings.Join(commands, "; ")
	answer, err := h.roundTrip(ctx, line)
	if err == nil && answer != success {
		return provider.Errorf(provider.Unknown, "cannot %s: %s", line, answer)
	}
	return err
}

func (h haproxy) roundTrip(ctx context.Context, line string) (string, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", h.socket)
	if err != nil {
		return "", provider.Errorf(provider.Unknown, "cannot reach HAProxy: %w", err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := fmt.Fprintln(conn, line); err != nil {
		return "", err
	}
	answer, err := io.ReadAll(conn)
	return strings.TrimSpace(string(answer)), err
}
