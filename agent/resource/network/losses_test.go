package network

import (
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Before the agent takes over an existing host, losses lists warnings for the operator. It must warn if the machine's expected address
// is not on any local interface, because this may be the wrong host. Every host has 127.0.0.1, and none has the documentation address.
func TestAnotherHostsAddressIsALoss(t *testing.T) {
	for address, wantWarnings := range map[string]int{"127.0.0.1": 0, "203.0.113.77": 1} {
		got, err := losses(t.Context(), &desired.State{Machine: &agentv1.MachineComponent{Address: address}}, nil)
		if err != nil || len(got) != wantWarnings {
			t.Errorf("%s: got %q, %v, want %d warnings", address, got, err, wantWarnings)
		}
	}
}
