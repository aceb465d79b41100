package api

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"net"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/api/call"
)

// joinService admits new servers as members of the Raft cluster.
type joinService struct {
	memberv1.UnimplementedJoinServiceServer
	*base
}

// maxAdmitAttempts limits the attempts to encrypt the data key for a new member. An attempt can conflict with a concurrent join.
const maxAdmitAttempts = 5

// Join admits a server that presents a join token. The token is first bound to the member in the log, so an interrupted server can retry
// with the same name. The leader adds the member to Raft once it has a record and a data key.
func (s *joinService) Join(ctx context.Context, req *memberv1.JoinRequest) (*memberv1.JoinResponse, error) {
	name := req.GetMember().GetMetadata().GetName()
	key, err := pki.ParseCSR(req.GetCsr())
	if err != nil {
		return nil, err
	}
	if len(req.GetSecret()) != sha256.Size || len(req.GetTokenId()) > call.MaxRequestID {
		return nil, errs.New(errs.Unauthenticated, "cannot accept join token: it is unknown or wrong")
	}
	fingerprint, err := pki.Fingerprint(key)
	if err != nil {
		return nil, err
	}
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	if id := (pki.ID{Cluster: snapshot.Cluster().GetId(), Kind: pki.Server, Name: name}); !id.Valid() {
		return nil, errs.New(errs.Invalid, "cannot admit a member named %q: not a DNS label", name)
	}
	// The caller has no certificate yet, so the commands are attributed to the new member.
	caller := &provisionrv1.Caller{Name: name, Kind: string(pki.Server)}
	if err := s.useToken(ctx, caller, snapshot.JoinToken(req.TokenId), req); err != nil {
		return nil, err
	}
	if snapshot.Member(name).GetKeyFingerprint() != fingerprint {
		// The Raft configuration may still contain an earlier server of this name. If the new server inherited that vote with its empty
		// log, it could help to elect a leader that lacks committed writes.
		if err := s.Raft.RemoveMember(ctx, name); err != nil {
			return nil, err
		}
	}
	chain, err := s.Authority.IssueServer(name, key, hostsOf(req.Member))
	if err != nil {
		return nil, err
	}
	member := &provisionrv1.Member{
		Metadata:    &provisionrv1.Metadata{Name: name, Labels: req.Member.Metadata.GetLabels()},
		RaftAddress: req.Member.RaftAddress, ApiAddress: req.Member.ApiAddress, AgentAddress: req.Member.AgentAddress,
		DnsAddress: req.Member.DnsAddress, SealingKey: req.Member.SealingKey, FeatureLevel: req.Member.FeatureLevel,
		Version: req.Member.Version, NetworkHosts: req.Member.NetworkHosts, KeyFingerprint: fingerprint, NonVoting: req.Member.NonVoting,
	}
	put := &raftlogv1.PutMember{Member: member, JoinToken: req.TokenId}
	if _, err := s.Proposer.Do(ctx, caller, newID(), &raftlogv1.Command{Kind: &raftlogv1.Command_PutMember{PutMember: put}}); err != nil {
		return nil, err
	}
	if err := s.admit(ctx, caller, name, req.Member.SealingKey); err != nil {
		return nil, err
	}
	snapshot = s.State.Read()
	return &memberv1.JoinResponse{
		Certificate: chain, Roots: s.Authority.RootsPEM(), ClusterId: snapshot.Cluster().GetId(),
		Members: slices.Collect(snapshot.Members()),
	}, nil
}

// useToken binds the token to one member in the log. It checks the secret first, so that an unauthenticated caller can neither write to the
// log nor learn member names. An existing name is refused unless this token created it, which prevents a takeover.
func (s *joinService) useToken(ctx context.Context, caller *provisionrv1.Caller, token *raftlogv1.JoinToken, req *memberv1.JoinRequest) error {
	sum := sha256.Sum256(req.Secret)
	if subtle.ConstantTimeCompare(token.GetSecretSha256(), sum[:]) != 1 {
		return errs.New(errs.Denied, "cannot accept join token: it is unknown or wrong").WithHint("make a new one: provisionr cluster join-token")
	}
	if s.State.Read().Member(caller.Name) != nil && token.GetUsedBy() != caller.Name {
		return errs.New(errs.Exists, "cannot admit %q: there is a member of that name", caller.Name).
			WithHint("choose another name, or first run `provisionr cluster remove %s`; the token stays valid", caller.Name)
	}
	_, err := s.Proposer.Do(ctx, caller, newID(), &raftlogv1.Command{Kind: &raftlogv1.Command_UseJoinToken{
		UseJoinToken: &raftlogv1.UseJoinToken{Id: req.TokenId, SecretSha256: sum[:], Member: caller.Name},
	}})
	return err
}

// admit encrypts the data key, which protects the cluster's secrets, with the member's sealing key and commits the result. It retries
// if the data key changes concurrently.
func (s *joinService) admit(ctx context.Context, caller *provisionrv1.Caller, name string, sealingKey []byte) error {
	for range maxAdmitAttempts {
		cmd, err := s.Authority.Admit(name, sealingKey)
		if err != nil {
			return err
		}
		_, err = s.Proposer.Do(ctx, caller, newID(), cmd)
		if err == nil && s.State.Read().SealedKey().GetWrapped()[name] != nil {
			return nil
		}
		if err != nil && !errs.Is(err, errs.Conflict) {
			return err
		}
		if err := s.Syncer.Sync(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER); err != nil {
			return err
		}
	}
	return errs.New(errs.Unavailable, "cannot admit %q: the data key changed %d times meanwhile", name, maxAdmitAttempts).WithHint("try again")
}

// hostsOf returns the names and addresses by which callers reach the member, for its certificate.
func hostsOf(m *provisionrv1.Member) []string {
	hosts := []string{"localhost", "127.0.0.1", "::1"}
	add := func(h string) {
		if h != "" && !slices.Contains(hosts, h) {
			hosts = append(hosts, h)
		}
	}
	for _, address := range []string{m.GetApiAddress(), m.GetAgentAddress(), m.GetRaftAddress()} {
		if host, _, err := net.SplitHostPort(address); err == nil {
			add(host)
		}
	}
	for _, host := range m.GetNetworkHosts() {
		add(host)
	}
	return hosts
}
