package service

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/resource/internal/once"
	"github.com/provisionr/provisionr/internal/machine/roster"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const dialTimeout = time.Second

// dependency is the resource that delays the first start of a service until a port in a pool accepts connections. Later starts do not
// wait, because after an outage, services that need each other must all be able to start.
type dependency struct {
	service *service
	state   *desired.State
	want    *agentv1.Dependency
	index   int
}

// Name implements converge.Resource.
func (d *dependency) Name() string {
	return fmt.Sprintf("startup/%s/waitFor[%d]", d.service.want.Name, d.index)
}

// Traits implements converge.Resource.
func (d *dependency) Traits() converge.Traits {
	return converge.Traits{After: d.service.prerequisites}
}

// Check implements converge.Resource.
func (d *dependency) Check(ctx context.Context) (converge.Change, error) {
	if first, err := d.service.New(ctx); err != nil || !first {
		return converge.Change{}, err
	}
	members, where := d.targets()
	if where == "" || accepts(ctx, members, d.want.Port) {
		return converge.Change{}, nil
	}
	return converge.Change{Diff: fmt.Sprintf("port %d of %s does not accept connections yet", d.want.Port, where)}, nil
}

// Apply changes nothing. It returns converge.ErrPending, which blocks the service until a later Check finds the port open.
func (d *dependency) Apply(context.Context) error {
	_, where := d.targets()
	return fmt.Errorf("%w for port %d of %s; see `provisionr verify %s`, and `provisionr reach %[4]s`", converge.ErrPending, d.want.Port, where, d.want.Pool)
}

// targets returns the machines to connect to, and their description. If the service waits for its own pool, the pool's first machine
// has nothing to wait for, and gets an empty description.
func (d *dependency) targets() ([]*agentv1.Member, string) {
	members := d.state.Members[d.want.Pool]
	if d.want.Pool != d.state.Machine.GetPool() {
		return roster.Dialed(members), "pool " + d.want.Pool
	}
	if m := once.Predecessor(d.state); m != nil {
		return []*agentv1.Member{m}, m.Name
	}
	return nil, ""
}

// accepts reports whether any of the members accepts a connection.
func accepts(ctx context.Context, members []*agentv1.Member, port uint32) (open bool) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	members = slices.DeleteFunc(slices.Clone(members), func(m *agentv1.Member) bool { return m.Address == "" })
	results := make(chan error)
	for _, m := range members {
		go func() {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(m.Address, strconv.Itoa(int(port))))
			if err == nil {
				err = conn.Close()
			}
			results <- err
		}()
	}
	for range members {
		if <-results == nil {
			open = true
			cancel()
		}
	}
	return open
}
