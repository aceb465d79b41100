package deploy

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
)

const (
	// maxClockError is the clock skew that a host may have. It is small compared with the deadlines that one server sets and another
	// enforces.
	maxClockError = 20 * time.Second
	// minDataMiB is the free space that a server needs to start and take a snapshot. See docs/reference/sizing.md for real workloads.
	minDataMiB = 1024
	// minOptMiB is the free space that /opt needs for two releases.
	minOptMiB = 512
)

// clusterID returns the ID of the cluster that the hosts have or had, or "".
func (hs hosts) clusterID() (id string) {
	for _, h := range hs {
		id = cmp.Or(id, h.identity.Cluster)
	}
	return id
}

// checkIdentities returns an error if a host's existing server contradicts the cluster file, or cannot be managed by these commands.
func (hs hosts) checkIdentities() error {
	for _, h := range hs {
		switch {
		case h.identity.Cluster != "" && h.identity.Cluster != hs.clusterID():
			others := hs.where(func(o *host) bool { return o.identity.Cluster == hs.clusterID() })
			return errs.New(errs.Conflict, "the hosts belong to two clusters: %s to %s, and %s to %s",
				others, hs.clusterID(), h.name, h.identity.Cluster).
				WithHint("list the hosts of one cluster")
		case h.isMember() && h.identity.Name != h.name:
			return errs.New(errs.Conflict, "%s runs the server %s, but the file calls it %s", h.destination, h.identity.Name, h.name).
				WithHint("a server keeps its name: correct the file")
		case h.hasLog && h.identity.Cluster == "":
			return errs.New(errs.Conflict, "%s holds the state of a cluster, but %s/identity/member.json is missing", h.name, dataDir).
				WithHint("restore that file, or stop the server and move the data away")
		// The services that those commands install use $PROVISIONR_FLAGS and the default data directory.
		case h.command != "" && !strings.Contains(h.command, "$PROVISIONR_FLAGS"), h.currentFlag("data") != "":
			return errs.New(errs.Unsupported, "%s has a server that neither `cluster up` nor `server setup` has set up", h.name).
				WithHint("manage it by hand, or install the package and run `provisionr server setup` with its flags")
		}
	}
	return nil
}

// checkSystem returns an error if a host's architecture, clock or free disk space prevents it from running a server.
func checkSystem(_ context.Context, h *host) error {
	var problems []error
	if _, ok := elfMachines[h.architecture]; !ok {
		problems = append(problems, fmt.Errorf("its architecture is %s: use amd64 or arm64", h.architecture))
	}
	if h.clockError > maxClockError {
		problems = append(problems, fmt.Errorf("its clock and this computer's differ by %s: run a time service on both", h.clockError.Round(time.Second)))
	}
	if h.dataFreeMiB < minDataMiB {
		problems = append(problems, fmt.Errorf("%s has %d MiB free: make it %d", dataDir, h.dataFreeMiB, minDataMiB))
	}
	if h.optFreeMiB < minOptMiB {
		problems = append(problems, fmt.Errorf("/opt has %d MiB free: make it %d", h.optFreeMiB, minOptMiB))
	}
	return errors.Join(problems...)
}

// checkPorts tests the connectivity between every pair of hosts, except pairs that are both members already. Each new host temporarily
// listens on the server's ports and replies with a random nonce. That shows that its ports are free, and that its address leads to it
// and not to another machine.
func (hs hosts) checkPorts(ctx context.Context) error {
	nonces := map[*host]string{}
	for _, h := range hs.where(func(h *host) bool { return !h.isMember() }) {
		address, ports := h.endpoint()
		dns := cmp.Or(h.desiredFlag("dns-port"), "53")
		// A successful probe means that something already listens on the DNS port.
		if _, err := h.shell.run(ctx, "probe", address, dns, ""); err == nil {
			return errs.New(errs.Conflict, "%s: another DNS server uses port %s", h.name, dns).WithHint("stop it, or add --dns-port to the flags")
		}
		nonces[h] = rand.Text()
		_, stop, err := h.shell.startBackground(ctx, append([]string{"listen", nonces[h]}, ports...)...)
		if err != nil {
			return errs.New(errs.Conflict, "%s: %w", h.name, err).WithHint("a server needs the ports %s; `ss -ltnp` shows who has them", strings.Join(ports, ", "))
		}
		defer stop()
	}
	err := hs.each(func(ctx context.Context, from *host) error {
		for _, to := range hs.where(func(to *host) bool { return !from.isMember() || !to.isMember() }) {
			address, ports := to.endpoint()
			for _, port := range ports {
				if _, err := from.shell.run(ctx, "probe", address, port, nonces[to]); err != nil {
					return fmt.Errorf("cannot reach %s at %s: %w", to.name, net.JoinHostPort(address, port), err)
				}
			}
		}
		return nil
	})(ctx)
	if err != nil {
		return errs.New(errs.Unavailable, "%w", err).WithHint("open the servers' TCP ports between the hosts, or correct `advertise` in the file")
	}
	return nil
}
