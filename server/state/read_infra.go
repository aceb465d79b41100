package state

import (
	"cmp"
	"iter"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// DefaultZone and DefaultProvider are used by pools that name no zone or provider.
const (
	DefaultZone     = "default"
	DefaultProvider = "local"
)

// Network returns the network, or nil.
func (s *Snapshot) Network(name string) *provisionrv1.Network {
	return get[*provisionrv1.Network](s, TableNetworks, key(name))
}

// Networks yields all networks by name.
func (s *Snapshot) Networks() iter.Seq[*provisionrv1.Network] {
	return scan[*provisionrv1.Network](s, TableNetworks, idIndex, nil)
}

// Provider returns the provider, or nil.
func (s *Snapshot) Provider(name string) *provisionrv1.Provider {
	return get[*provisionrv1.Provider](s, TableProviders, key(name))
}

// Providers yields all providers by name.
func (s *Snapshot) Providers() iter.Seq[*provisionrv1.Provider] {
	return scan[*provisionrv1.Provider](s, TableProviders, idIndex, nil)
}

// User returns the user, or nil.
func (s *Snapshot) User(name string) *provisionrv1.User {
	return get[*provisionrv1.User](s, TableUsers, key(name))
}

// Users yields all users by name.
func (s *Snapshot) Users() iter.Seq[*provisionrv1.User] {
	return scan[*provisionrv1.User](s, TableUsers, idIndex, nil)
}

// Token returns the API token, or nil.
func (s *Snapshot) Token(name string) *provisionrv1.Token {
	return get[*provisionrv1.Token](s, TableTokens, key(name))
}

// Tokens yields all API tokens by name.
func (s *Snapshot) Tokens() iter.Seq[*provisionrv1.Token] {
	return scan[*provisionrv1.Token](s, TableTokens, idIndex, nil)
}

// TokensOf yields the API tokens of a user.
func (s *Snapshot) TokensOf(user string) iter.Seq[*provisionrv1.Token] {
	return scan[*provisionrv1.Token](s, TableTokens, "user", key(user))
}

// Member returns the record of a server of the cluster, or nil.
func (s *Snapshot) Member(name string) *provisionrv1.Member {
	return get[*provisionrv1.Member](s, TableMembers, key(name))
}

// Members yields all members by name.
func (s *Snapshot) Members() iter.Seq[*provisionrv1.Member] {
	return scan[*provisionrv1.Member](s, TableMembers, idIndex, nil)
}

// Authority returns the signing key's record, or nil.
func (s *Snapshot) Authority(id string) *raftlogv1.Authority {
	return get[*raftlogv1.Authority](s, TableAuthorities, key(id))
}

// Authorities yields all signing keys by id.
func (s *Snapshot) Authorities() iter.Seq[*raftlogv1.Authority] {
	return scan[*raftlogv1.Authority](s, TableAuthorities, idIndex, nil)
}

// JoinToken returns the token for a new server or machine, or nil.
func (s *Snapshot) JoinToken(id string) *raftlogv1.JoinToken {
	return get[*raftlogv1.JoinToken](s, TableJoinTokens, key(id))
}

// JoinTokens yields all tokens for new servers and machines by id.
func (s *Snapshot) JoinTokens() iter.Seq[*raftlogv1.JoinToken] {
	return scan[*raftlogv1.JoinToken](s, TableJoinTokens, idIndex, nil)
}

// Revocation returns why a certificate or a key is refused, or nil; see [RevokedKey] and [RevokedSerial] for ids.
func (s *Snapshot) Revocation(id string) *raftlogv1.Revocation {
	return get[*raftlogv1.Revocation](s, TableRevocations, key(id))
}

// Revocations yields all revocations by id.
func (s *Snapshot) Revocations() iter.Seq[*raftlogv1.Revocation] {
	return scan[*raftlogv1.Revocation](s, TableRevocations, idIndex, nil)
}

// Revoked reports whether a certificate is refused, for itself or for its key.
func (s *Snapshot) Revoked(serial, fingerprint string) bool {
	return s.Revocation(RevokedSerial(serial)) != nil || s.Revocation(RevokedKey(fingerprint)) != nil
}

// RevokedKey is the id of the revocation of all certificates of a public key, by its fingerprint.
func RevokedKey(fingerprint string) string { return "key/" + fingerprint }

// RevokedSerial is the id of the revocation of one certificate.
func RevokedSerial(serial string) string { return "serial/" + serial }

// DefaultZoneName returns the name of the zone of pools that name none.
func (s *Snapshot) DefaultZoneName() string {
	return cmp.Or(s.Cluster().GetDefaultZone(), DefaultZone)
}

// ZoneName returns the name of the zone that a pool's machines are named in.
func (s *Snapshot) ZoneName(p *provisionrv1.Pool) string {
	if name := p.GetSpec().GetZone(); name != "" {
		return name
	}
	return s.DefaultZoneName()
}

// ProviderName returns the name of a pool's provider, or the first of several. See [At] and [Snapshot.Places] for the others.
func ProviderName(p *provisionrv1.Pool) string {
	if all := p.GetSpec().GetProviders(); len(all) > 0 {
		return all[0]
	}
	return cmp.Or(p.GetSpec().GetProvider(), DefaultProvider)
}

// ProviderDomain returns the routing domain for a provider's machines without a network. It cannot collide with a network's name.
func ProviderDomain(provider string) string { return "provider:" + provider }

// NetworkOf returns the network that a pool names. The default is its provider's network of the same name, then the provider's first
// network, then nil.
func (s *Snapshot) NetworkOf(p *provisionrv1.Pool) *provisionrv1.Network {
	provider := ProviderName(p)
	if name := cmp.Or(p.GetSpec().GetPerProvider()[provider].GetNetwork(), p.GetSpec().GetNetwork()); name != "" {
		return s.Network(name)
	}
	if n := s.Network(provider); n.GetSpec().GetProvider() == provider {
		return n
	}
	for n := range s.Networks() {
		if n.GetSpec().GetProvider() == provider {
			return n
		}
	}
	return nil
}

// Values of MemberStatus.Health.
const (
	MemberAlive       = "alive"
	MemberUnreachable = "unreachable"
)

// HealthyVoter reports whether a member counts towards the majority: it votes, answers and can write its log.
func HealthyVoter(m *provisionrv1.MemberStatus) bool {
	return m.GetVoter() && m.GetHealth() == MemberAlive && m.GetFault() == ""
}
