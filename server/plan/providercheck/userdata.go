package providercheck

import (
	"fmt"
	"strings"

	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// Placeholders with the real lengths of a machine id and a token (32 bytes in unpadded base64url).
const (
	placeholderMachineID = "m-aaaaaaaaaaaaaaaa"
	tokenBytes           = 43
)

// checkUserData checks the cloud-init user-data that the pool's new machines would get: it must name a reachable server and fit the
// provider's size limit. Only IDs, names and tokens differ between machines, so it is enough to check the machine with the longest
// name.
func (q *objectCheck) checkUserData(network *provisionrv1.Network, c provider.Capabilities) {
	if !q.grows {
		return
	}
	// The seed is the part of the user-data that all machines share: the servers' addresses, CA pins and agent checksums.
	seed, err := q.checker.Seed(q.snapshot, network)
	if err != nil {
		q.warn("the user-data is unknown: %s", err)
		return
	}
	if unreachable := state.CheckServersReachable(network.GetMetadata().GetName(), seed); unreachable != nil && !c.HostBound {
		q.fail(errs.Invalid, "%s", state.Sentence(unreachable))
		return
	}
	// Adopted machines, and those on a server's host, need not have the default architecture.
	if arch := provider.Architecture(q.pool.GetSpec().GetHardware()); seed.GetAgentSha256()[arch] == "" && !c.Adopted && !c.HostBound {
		q.warn("new machines cannot join, because the servers have no agent for %[1]s: install a release that includes linux/%[1]s", arch)
	}
	if c.Adopted || c.UserDataLimit == 0 {
		return
	}
	longest := longestSeed(seed, q.snapshot, q.pool)
	longest.ProviderKind = spec.ProviderKind(q.after.Provider(state.ProviderName(q.pool)))
	data, err := cloudinit.Render(longest)
	switch {
	case err != nil:
		q.fail(errs.Invalid, "%s", err)
	case len(data) > c.UserDataLimit:
		q.fail(errs.Invalid, "the user-data has %d bytes, but the provider's limit is %d: use fewer server addresses", len(data), c.UserDataLimit)
	}
}

// longestSeed returns the cloud-init parameters for the pool's machine with the longest name, with placeholders for its ID and tokens.
func longestSeed(seed *provisionrv1.Seed, snapshot *state.Snapshot, pool *provisionrv1.Pool) cloudinit.Seed {
	domain := snapshot.Zone(snapshot.ZoneName(pool)).GetSpec().GetDomain()
	if domain == "" {
		domain = "provisionr.internal" // The zone is not applied yet, and a few bytes do not matter.
	}
	return cloudinit.Seed{
		ClusterID: snapshot.Cluster().GetId(), MachineID: placeholderMachineID, Attempt: 1,
		JoinToken: strings.Repeat("j", tokenBytes), BeaconToken: strings.Repeat("b", tokenBytes),
		FQDN:   fmt.Sprintf("%s-%d.%s", pool.GetMetadata().GetName(), max(1, pool.GetSpec().GetSize()), domain),
		CAPins: seed.GetCaPins(), APIEndpoints: seed.GetApiEndpoints(), AgentEndpoints: seed.GetAgentEndpoints(),
		AgentSHA256: seed.GetAgentSha256(),
	}
}
