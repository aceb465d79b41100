package identity

import (
	"encoding/json"
	"net"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/internal/errs"
)

// Bootstrap is the configuration that cloud-init writes for the agent, as JSON with mode 0600.
type Bootstrap = cloudinit.Bootstrap

// ParseBootstrap reads a bootstrap file. Unknown fields are ignored, for files written by newer servers.
func ParseBootstrap(data []byte) (*Bootstrap, error) {
	var b Bootstrap
	// The cause may quote the token, so it is left out.
	if err := json.Unmarshal(data, &b); err != nil {
		return nil, errs.New(errs.Invalid, "cannot read bootstrap file: it is not JSON of the expected form")
	}
	switch {
	case b.ClusterID == "" || b.MachineID == "":
		return nil, errs.New(errs.Invalid, "cannot read bootstrap file: cluster_id or machine_id is missing")
	case len(b.CAPins) == 0:
		return nil, errs.New(errs.Invalid, "cannot read bootstrap file: ca_pins is empty")
	case len(b.AgentEndpoints) == 0:
		return nil, errs.New(errs.Invalid, "cannot read bootstrap file: agent_endpoints is empty")
	}
	return &b, checkEndpoints(b.AgentEndpoints)
}

func checkEndpoints(endpoints []string) error {
	for _, e := range endpoints {
		if _, _, err := net.SplitHostPort(e); err != nil {
			return errs.New(errs.Invalid, "cannot use server endpoint %q: not host:port", e)
		}
	}
	return nil
}

// scrubToken blanks the token in the bootstrap file and keeps the other fields.
func scrubToken(h host.Host) error {
	data, err := h.ReadFile(cloudinit.BootstrapPath)
	if err != nil {
		return errs.New(errs.Internal, "cannot scrub the join token: %w", err)
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(data, &fields); err != nil {
		return errs.New(errs.Internal, "cannot scrub the join token: bootstrap file is not a JSON object")
	}
	if string(fields["token"]) == `""` {
		return nil
	}
	fields["token"] = json.RawMessage(`""`)
	data, err = json.MarshalIndent(fields, "", "  ")
	if err != nil {
		return errs.New(errs.Internal, "cannot scrub the join token: %w", err)
	}
	if err := h.WriteFile(cloudinit.BootstrapPath, append(data, '\n'), host.Attributes{Mode: 0o600}); err != nil {
		return errs.New(errs.Internal, "cannot scrub the join token: %w", err)
	}
	return nil
}
