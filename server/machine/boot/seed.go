package boot

import (
	"github.com/provisionr/provisionr/cloudinit"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Seed returns the values from which a machine's user-data is rendered, given its committed launch request and its tokens.
func Seed(request *provisionrv1.LaunchRequest, joinToken, beaconToken string) cloudinit.Seed {
	seed := request.GetSeed()
	return cloudinit.Seed{
		ClusterID: request.GetClusterId(), MachineID: request.GetMachineId(), Attempt: request.GetAttempt(), JoinToken: joinToken,
		BeaconToken: beaconToken, FQDN: request.GetFqdn(), CAPins: seed.GetCaPins(), APIEndpoints: seed.GetApiEndpoints(),
		AgentEndpoints: seed.GetAgentEndpoints(), AgentSHA256: seed.GetAgentSha256(),
	}
}
