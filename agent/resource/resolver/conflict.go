package resolver

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/sockets"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/port"
)

// rivalPath stores the name of the DNS server that was found on port 53, so that the agent leaves the port free while that server
// restarts or the machine boots.
const rivalPath = conffile.StateDir + "/port-53"

// wildcardServers listen on all addresses unless they are configured otherwise.
var wildcardServers = []string{"dnsmasq.service", "pdns.service"}

// rival is another DNS server that listens on port 53 of all addresses. It conflicts with the relay, the agent's process that serves
// the cluster's names on port 53 of a loopback address (stub).
type rival struct {
	// name is its service, or else its program.
	name string
	// listens is false if the server is not listening at the moment, but is expected to start.
	listens bool
}

func (v *rival) problem() string {
	if v.listens {
		return v.name + " listens on port 53 of all addresses, so the cluster's names cannot be served on " + stub.String()
	}
	return "port 53 is kept free for " + v.name + ", which is not listening now, so the cluster's names cannot be served"
}

func (v *rival) remedy() string {
	const narrow = "make it listen only on its own addresses (dnsmasq: bind-interfaces) and restart it"
	if !v.listens {
		return narrow + "; if it no longer serves DNS, disable it or remove " + rivalPath
	}
	return narrow + ", or stop and disable it"
}

func (v *rival) String() string { return v.problem() + ": " + v.remedy() }

// findRival returns the server that the relay would collide with, or nil.
func (r *resolver) findRival(ctx context.Context) (*rival, error) {
	// The relay already has the port, or systemd is starting or stopping its socket.
	if socket, err := r.host.Units.Unit(ctx, RelaySocket); err != nil || socket.Runs() || socket.Changing() {
		return nil, err
	}
	all, err := sockets.Listening(r.host)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(s sockets.Socket) bool { return s.Port() != port.DNS })
	owners := sockets.Owners(r.host, all)
	var harmless []string
	for _, s := range all {
		name := cmp.Or(owners[s].Service, owners[s].Program, "another program")
		if s.Addr().IsUnspecified() {
			return &rival{name: name, listens: true}, nil
		}
		harmless = append(harmless, name)
	}
	return r.absentRival(ctx, harmless)
}

// absentRival returns a server that is not listening but is expected to need the port, or nil. harmless lists the servers that listen
// only on specific addresses.
func (r *resolver) absentRival(ctx context.Context, harmless []string) (*rival, error) {
	recordedRival, err := r.read(rivalPath)
	if err != nil {
		return nil, err
	}
	notListening, isService := recordedRival != "" && !slices.Contains(harmless, recordedRival), strings.HasSuffix(recordedRival, ".service")
	// A recorded service keeps its claim to the port while it is enabled, running, starting or stopping.
	if notListening && isService {
		if u, err := r.host.Units.Unit(ctx, recordedRival); err != nil || u.File == "enabled" || u.Runs() || u.Changing() {
			return &rival{name: recordedRival}, err
		}
	}
	// The remaining checks are heuristics. Skip them if the machine already uses the stub, because a wrong guess would break its DNS.
	if used, err := r.usesStub(ctx); err != nil || used {
		return nil, err
	}
	// systemd cannot tell whether a program outside any service will return, so assume that it will.
	if notListening && !isService {
		return &rival{name: recordedRival}, nil
	}
	for _, name := range subtract(wildcardServers, harmless) {
		u, err := r.host.Units.Unit(ctx, name)
		mayStart := u.File == "enabled" && (u.Active == "inactive" || u.Changing())
		if err != nil || mayStart {
			return &rival{name: name}, err
		}
	}
	return nil, nil
}

// claimPort starts the relay, unless another server needs its port.
func (r *resolver) claimPort(ctx context.Context) error {
	v, err := r.findRival(ctx)
	if err != nil {
		return err
	}
	if v == nil {
		if err := r.startRelay(ctx); err != nil {
			return err
		}
		return conffile.Remove(r.host, rivalPath)
	}
	if v.listens {
		if err := conffile.Apply(r.host, &conffile.File{Path: rivalPath, Content: []byte(v.name)}); err != nil {
			return err
		}
	}
	return errs.New(errs.Conflict, "%s", v.problem()).WithHint("%s", v.remedy())
}

// losses reports a conflict over port 53 in advance, before the agent starts to change the machine.
func losses(ctx context.Context, _ *desired.State, h *host.Host) ([]string, error) {
	v, err := (&resolver{host: h}).findRival(ctx)
	if err != nil || v == nil {
		return nil, err
	}
	return []string{v.String()}, nil
}
