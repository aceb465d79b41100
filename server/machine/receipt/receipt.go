// Package receipt lets servers recognise machines that are newer than a restored snapshot.
//
// An agent cannot be trusted to say which slot, address or disks its machine has. The servers therefore give each agent a signed
// receipt, which contains the long-lived parts of the machine's record, digests of its configuration and facts about its pool's data.
// The signing key is created with the cluster, so a cluster restored from any snapshot can verify every receipt.
package receipt

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"maps"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/machine/desired"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
	"github.com/provisionr/provisionr/server/state/restored"
)

// Keys gives access to the cluster's keys.
type Keys interface {
	// MAC returns an HMAC-SHA256 of the data that only the cluster's servers can make.
	MAC(purpose string, data []byte) ([]byte, error)
	OpenSecret(*provisionrv1.Secret) ([]byte, error)
}

// Notary issues receipts and compares them with the state. It is safe for concurrent use.
type Notary struct {
	keys Keys
	// released compiles the generation that a machine is to have now, and newest its pool's newest.
	released, newest *desired.Compiler
}

// NewNotary returns a Notary for the desired states that come from a compiler.
func NewNotary(keys Keys, compiler *desired.Compiler) *Notary {
	return &Notary{keys: keys, released: compiler, newest: &desired.Compiler{Newest: true}}
}

// Issue returns the receipt for a machine's current desired state. If its content equals that of last, which may be nil, it returns
// last.
func (n *Notary) Issue(s *state.Snapshot, id string, last *raftlogv1.Receipt) (*raftlogv1.Receipt, error) {
	configuration, err := n.configuration(s, id, n.released)
	if err != nil {
		return nil, err
	}
	m := s.Machine(id)
	r := &raftlogv1.Receipt{
		Restore: s.RestoreID(), Index: last.GetIndex(), Machine: durableFields(m), Configuration: configuration,
		Holder: s.Slot(m.GetSpec().GetSlot()).GetHolder() == id, Disks: replace.Data(s, m.GetSpec().GetSlot()),
		Data: restored.DataFacts(s, m.GetSpec().GetPool()),
	}
	// In a rollout the digests differ, and they are much quicker to compare than the record.
	if maps.EqualFunc(configuration, last.GetConfiguration(), bytes.Equal) && proto.Equal(r, last) {
		return last, nil
	}
	r.Index = s.Version().GetIndex()
	return r, nil
}

// durableFields returns the parts of a machine's record that its agent does not report again.
func durableFields(m *provisionrv1.Machine) *provisionrv1.Machine {
	s := m.GetStatus()
	return &provisionrv1.Machine{
		Metadata: &provisionrv1.Metadata{Name: m.GetMetadata().GetName(), Created: m.GetMetadata().GetCreated()},
		Spec:     m.GetSpec(),
		Status: &provisionrv1.MachineStatus{
			Address: s.GetAddress(), Address6: s.GetAddress6(), PublicAddress: s.GetPublicAddress(), Vpn: s.GetVpn(), VpnAddress: s.GetVpnAddress(),
			ProviderId: s.GetProviderId(), Attempt: s.GetAttempt(), Launch: s.GetLaunch(), LaunchedAt: s.GetLaunchedAt(),
			KeyFingerprint: s.GetKeyFingerprint(), GrownDisks: s.GetGrownDisks(), Standby: s.GetStandby(),
			Hold: s.GetHold(), Retries: s.GetRetries(), LoadBalancers: s.GetLoadBalancers(),
			ProvenGeneration: min(1, s.GetProvenGeneration()), // It only says whether the machine has served.
		},
	}
}

// configuration returns the digest of each part of a machine's desired state. Secrets are identified by a MAC of their values, because
// revision numbers are reused after a restore.
func (n *Notary) configuration(s *state.Snapshot, id string, compiler *desired.Compiler) (map[string][]byte, error) {
	compiled, err := compiler.Compile(s, id)
	if err != nil {
		return nil, err
	}
	c := compiled.Configuration()
	parts := map[string][]byte{
		restored.PartSpec: c.Spec, restored.PartSettings: c.Settings, restored.PartLock: []byte(c.Lock),
		restored.PartMembers: c.Members, restored.PartVpn: c.Vpn,
	}
	if s.Machine(id).GetStatus().GetHold() != nil {
		parts[restored.PartHold] = []byte{1}
	}
	for _, ref := range c.Secrets {
		secret := s.SecretAt(ref.GetName(), ref.GetRevision())
		if secret == nil {
			continue
		}
		value, err := n.keys.OpenSecret(secret)
		if err != nil {
			return nil, err
		}
		if parts[restored.PartSecret+ref.GetName()], err = n.keys.MAC("secret "+ref.GetName(), value); err != nil {
			return nil, err
		}
	}
	return parts, nil
}

// Sign returns a receipt as agents store it: its MAC, followed by its encoding.
func (n *Notary) Sign(r *raftlogv1.Receipt) ([]byte, error) {
	body, err := proto.Marshal(r)
	if err != nil {
		return nil, err
	}
	mac, err := n.keys.MAC("receipt", body)
	return append(mac, body...), err
}

// Verify returns the receipt that an agent shows, or nil unless the servers have signed it for this machine and key.
func (n *Notary) Verify(signed []byte, id, keyFingerprint string) (*raftlogv1.Receipt, error) {
	if len(signed) < sha256.Size {
		return nil, nil
	}
	body, r := signed[sha256.Size:], &raftlogv1.Receipt{}
	mac, err := n.keys.MAC("receipt", body)
	if err != nil || !hmac.Equal(mac, signed[:sha256.Size]) || proto.Unmarshal(body, r) != nil {
		return nil, err
	}
	if m := r.GetMachine(); m.GetMetadata().GetName() != id || m.GetStatus().GetKeyFingerprint() != keyFingerprint {
		return nil, nil
	}
	return r, nil
}
