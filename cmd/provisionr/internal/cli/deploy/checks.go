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
	// maxClockError is small beside the deadlines that one server sets and another enforces.
	maxClockError = 20 * time.Second
	// minDataMiB lets a server start and take a snapshot. docs/reference/sizing.md says what a fleet needs.
	minDataMiB = 1024
	// minOptMiB holds two releases.
	minOptMiB = 512
)

// cluster returns the ID of the cluster that the hosts have or had, or "".
func (hs hosts) cluster() (id string) {
	for _, h := range hs {
		id = cmp.Or(id, h.identity.Cluster)
	}
	return id
}

// checkIdentities refuses hosts that are not what the file takes them for.
func (hs hosts) checkIdentities() error {
	for _, h := range hs {
		switch {
		case h.identity.Cluster != "" && h.identity.Cluster != hs.cluster():
			others := hs.where(func(o *host) bool { return o.identity.Cluster == hs.cluster() })
			return errs.New(errs.Conflict, "the hosts belong to two clusters: %s to %s, and %s to %s", others, hs.cluster(), h.name, h.identity.Cluster).
				WithHint("list the hosts of one cluster")
		case h.member() && h.identity.Name != h.name:
			return errs.New(errs.Conflict, "%s runs the server %s, but the file calls it %s", h.destination, h.identity.Name, h.name).
				WithHint("a server keeps its name: correct the file")
		case h.hasLog && h.identity.Cluster == "":
			return errs.New(errs.Conflict, "%s holds the state of a cluster, but %s/identity/member.json is missing", h.name, dataDir).
				WithHint("restore that file, or stop the server and move the data away")
		case h.command != "" && !strings.Contains(h.command, "$PROVISIONR_FLAGS"), h.runsWith("data") != "":
			return errs.New(errs.Unsupported, "%s has a server that neither `cluster up` nor `server setup` has set up", h.name).
				WithHint("manage it by hand, or install the package and run `provisionr server setup` with its flags")
		}
	}
	return nil
}

// checkSystem refuses a host that cannot take a release and run it.
func checkSystem(_ context.Context, h *host) error {
	var problems []error
	if _, ok := machines[h.architecture]; !ok {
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

// checkPorts connects from each host to each, unless both are members. A new host answers with a word of its own, which shows that its
// ports are free and that its address leads to it.
func (hs hosts) checkPorts(ctx context.Context) error {
	words := map[*host]string{}
	for _, h := range hs.where(func(h *host) bool { return !h.member() }) {
		address, ports := h.endpoint()
		dns := cmp.Or(h.wants("dns-port"), "53")
		if _, err := h.shell.run(ctx, "probe", address, dns, ""); err == nil {
			return errs.New(errs.Conflict, "%s: another DNS server uses port %s", h.name, dns).WithHint("stop it, or add --dns-port to the flags")
		}
		words[h] = rand.Text()
		_, stop, err := h.shell.attend(ctx, append([]string{"listen", words[h]}, ports...)...)
		if err != nil {
			return errs.New(errs.Conflict, "%s: %w", h.name, err).WithHint("a server needs the ports %s; `ss -ltnp` shows who has them", strings.Join(ports, ", "))
		}
		defer stop()
	}
	err := hs.each(func(ctx context.Context, from *host) error {
		for _, to := range hs.where(func(to *host) bool { return !from.member() || !to.member() }) {
			address, ports := to.endpoint()
			for _, port := range ports {
				if _, err := from.shell.run(ctx, "probe", address, port, words[to]); err != nil {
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
