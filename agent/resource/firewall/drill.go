package firewall

import (
	"context"
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/machine/drill"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// isolatedPath exists after [Isolate].
const isolatedPath = conffile.StateDir + "/isolated"

// toContainers lets a machine that is cut off reach the bridges of its own Docker and Podman containers.
const toContainers = `		oifname "docker0" accept
		oifname "br-*" accept
		oifname "podman*" accept
		oifname "cni-podman*" accept
`

// cutOffFlows replaces openFlows. Only answers pass unexamined, so a connection that the machine opened earlier carries nothing more.
const cutOffFlows = "\t\tct direction reply accept\n" + toContainers

// cutOffForward stops containers, whose packets do not pass the output chain.
const cutOffForward = "\tchain cut_off {\n\t\ttype filter hook forward priority filter; policy drop;\n" + toContainers + "\t}\n"

// onlyRestic keeps all other programs from the rules that follow it. A packet without a socket matches no test of the group, so it
// takes a chain of its own to refuse those too.
var onlyRestic = fmt.Sprintf("\t\tmeta skgid %d jump restic\n%s\tchain restic {\n", drill.ResticGroup, outputTail)

func isDrill(s *desired.State) bool { return s.Pool.GetBackups().GetDrillOf() != "" }

// cutOff reports whether the machine is that of a drill, and the pool's software must not reach other hosts.
func (w *writer) cutOff(e exits) bool {
	forRestic := func(r *agentv1.FirewallRule) bool { return r.Name == drill.ResticRule }
	return e.isolated || isDrill(w.state) && slices.ContainsFunc(w.state.Pool.GetFirewall().GetEgress(), forRestic)
}

// Isolate withdraws the egress rules of a drill's machine for good, also from open connections. The machine still reaches the servers,
// DNS and NTP.
func Isolate(ctx context.Context, s *desired.State, h *host.Host) error {
	if err := conffile.Apply(h, &conffile.File{Path: isolatedPath}); err != nil {
		return err
	}
	return (&firewall{host: h, state: s, enabled: true, kernel: readKernelTable}).Apply(ctx)
}
