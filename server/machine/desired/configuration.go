package desired

import (
	"crypto/sha256"
	"slices"

	"google.golang.org/protobuf/proto"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Configuration summarises the effect of a desired state on a machine, so that the effects before and after the cluster is restored
// from a snapshot can be compared. It omits the values that a restore changes without affecting the machine: generation numbers, the
// UIDs of pools and the addresses of servers.
type Configuration struct {
	// These are digests of the pool's spec, the machine's own settings, the members that it depends on, and its VPN peers if it has any.
	Spec, Settings, Members, Vpn []byte
	// Lock is the ID of the package lock, or empty.
	Lock    string
	Secrets []*agentv1.SecretRef
}

// poolConfiguration returns the parts of a Configuration that the machines of a pool share.
func poolConfiguration(c *agentv1.PoolComponent, s *provisionrv1.PoolSpec) Configuration {
	bare := state.ShallowCopy(c)
	bare.Secrets, bare.PackageLock = nil, nil
	if c.Backups != nil {
		bare.Backups = state.ShallowCopy(c.Backups)
		bare.Backups.Uid, bare.Backups.Creates = "", false
	}
	// Agents do not receive these fields. They are included because restoring older values would replace the machine or take it out of
	// service.
	launch := &provisionrv1.PoolSpec{
		Provider: s.GetProvider(), Network: s.GetNetwork(), Os: s.GetOs(), Hardware: s.GetHardware(), Image: s.GetImage(),
		Placement: s.GetPlacement(), Spot: s.GetSpot(), LoadBalancers: s.GetLoadBalancers(),
	}
	return Configuration{Spec: digestOf(bare, launch), Lock: c.GetPackageLock().GetId(), Secrets: c.Secrets}
}

// Configuration returns the summary of the state's effect on its machine.
func (c *State) Configuration() Configuration {
	out := c.common.configuration
	own := &agentv1.MachineComponent{}
	_ = proto.Unmarshal(c.own.Body, own) // This package has encoded it.
	// Clear the fields that a restore may change without reconfiguring the machine.
	own.DnsServers, own.ServerRanges, own.Programs, own.Zones = nil, nil, nil, nil
	own.Retries, own.Baked, own.HadBackup, own.GrownDisks = 0, false, false, nil
	members := sha256.Sum256(appendMembers(slices.Clone(c.common.members), c.neighbours))
	out.Settings, out.Members = digestOf(own), members[:]
	// settings[0] is the pool's component, and settings[1], if present, lists the VPN peers.
	if len(c.common.settings) > 1 {
		out.Vpn = c.common.settings[1].Ref.Hash
	}
	return out
}

// PoolHash returns the hash of the pool component.
func (c *State) PoolHash() []byte { return c.common.settings[0].Ref.Hash }

func digestOf(messages ...proto.Message) []byte {
	hash := sha256.New()
	for _, m := range messages {
		body, _ := proto.MarshalOptions{Deterministic: true}.Marshal(m) // Its parts have been encoded before.
		hash.Write(body)
	}
	return hash.Sum(nil)
}
