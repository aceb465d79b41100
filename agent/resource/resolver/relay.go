package resolver

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/desired/programs"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/systemdunit"
)

const (
	// RelaySocket is the systemd socket on port 53 of the stub, the loopback address at which the machine resolves the cluster's names.
	// relayService runs the relay, which answers on that socket. It is a separate process, so that DNS does not depend on a running
	// agent.
	RelaySocket  = "provisionr-names.socket"
	relayService = "provisionr-names.service"

	agentProgram = programs.Dir + "/provisionr-agent"
	// relayProgram is a hard link to an agent binary that is known to work. It is unaffected by a broken upgrade or a downgrade.
	relayProgram = programs.Dir + "/provisionr-names"
)

var (
	//go:embed provisionr-names.socket
	socketFile []byte
	//go:embed provisionr-names.service
	serviceFile []byte
)

func (r *resolver) relayFiles() *conffile.Set {
	return conffile.NewSet(r.host, "resolver-relay",
		conffile.File{Path: systemdunit.Dir + relayService, Content: serviceFile},
		conffile.File{Path: systemdunit.Dir + RelaySocket, Content: socketFile})
}

// checkRelay returns what keeps the relay from answering now or after a boot, or "".
func (r *resolver) checkRelay(ctx context.Context) (string, error) {
	socket, err := r.host.Units.Unit(ctx, RelaySocket)
	switch {
	case err != nil:
		return "", err
	case !socket.Runs() || socket.File != "enabled":
		return RelaySocket + ": wanted enabled and listening on " + stub.String() + ":53", nil
	case !conffile.Exists(r.host, relayProgram):
		return relayProgram + ": is missing", nil
	}
	return r.relayFiles().Check()
}

// startRelay installs and starts the relay. It enables the socket only after binding has succeeded, because an enabled socket would
// take the port from another DNS server at the next boot.
func (r *resolver) startRelay(ctx context.Context) error {
	if diff, err := r.checkRelay(ctx); err != nil || diff == "" {
		return err
	}
	if !conffile.Exists(r.host, relayProgram) {
		if err := linkRelay(r.host); err != nil {
			return err
		}
	}
	if err := r.relayFiles().Apply(func() error { return r.host.Units.DaemonReload(ctx) }); err != nil {
		return err
	}
	for _, name := range []string{RelaySocket, relayService} {
		if err := r.host.Units.Start(ctx, name); err != nil {
			return err
		}
	}
	return systemdunit.Enable(ctx, r.host, RelaySocket)
}

// linkRelay atomically makes the installed agent the relay's program.
func linkRelay(h *host.Host) error {
	program, err := filepath.EvalSymlinks(filepath.Join(h.Root, agentProgram))
	if err != nil {
		return fmt.Errorf("cannot find the agent's program: %w", err)
	}
	if err := h.Remove(relayProgram + ".new"); err != nil {
		return err
	}
	link := filepath.Join(h.Root, relayProgram)
	if err := os.Link(program, link+".new"); err != nil {
		return err
	}
	return os.Rename(link+".new", link)
}

// UpgradeRelay restarts the relay, if there is one, with the agent's program. Call it when that program is known to work. The socket
// stays open meanwhile.
func UpgradeRelay(ctx context.Context, h *host.Host) error {
	if socket, err := h.Units.Unit(ctx, RelaySocket); err != nil || !socket.Runs() {
		return err
	}
	relay, relayErr := os.Stat(filepath.Join(h.Root, relayProgram))
	agent, agentErr := os.Stat(filepath.Join(h.Root, agentProgram))
	if err := errors.Join(relayErr, agentErr); err != nil || os.SameFile(relay, agent) {
		return err
	}
	if err := linkRelay(h); err != nil {
		return err
	}
	return h.Units.Restart(ctx, relayService)
}

// adopt starts the relay after an upgrade from an agent that served port 53 itself. It cannot wait for Apply, which does not run while
// an operator has suspended changes to the machine (a hold or audit mode), so the machine would have no DNS.
func adopt(_ *desired.State, h *host.Host) error {
	if conffile.Exists(h, systemdunit.Dir+RelaySocket) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	r := &resolver{host: h}
	if used, err := r.usesStub(ctx); err != nil || !used {
		return err
	}
	return r.startRelay(ctx)
}

// usesStub reports whether the machine already sends queries to the stub.
func (r *resolver) usesStub(ctx context.Context) (bool, error) {
	f, err := r.readFacts(ctx)
	return slices.Contains(nameservers(f.conf), stub) || conffile.Exists(r.host, dropInPath), err
}

// removeRelay stops the relay and removes its units. Its program is removed together with the agent's.
func (r *resolver) removeRelay(ctx context.Context) error {
	var files []conffile.File
	for _, name := range []string{RelaySocket, relayService} {
		if err := systemdunit.Disable(ctx, r.host, name); err != nil {
			return err
		}
		r.host.Units.ResetFailed(ctx, name)
		files = append(files, conffile.File{Path: systemdunit.Dir + name, Absent: true})
	}
	return conffile.NewSet(r.host, "leave-relay", files...).Apply(func() error { return r.host.Units.DaemonReload(ctx) })
}
