package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"net"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/ca"
	"github.com/provisionr/provisionr/server/cluster/consensus"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/cluster/transport"
	"github.com/provisionr/provisionr/server/state"
)

// joiner makes a server a member at its first start, either by creating a new cluster or by joining an existing one.
type joiner struct {
	config Config
	id     *identity
	self   *ownRecord
}

// prepare joins a cluster or prepares a new one, unless this server is already a member. For a new cluster it returns the
// material that createCluster must commit.
func (e joiner) prepare(ctx context.Context) (*ca.Material, error) {
	if e.id.member != nil {
		return nil, nil
	}
	if err := e.removeUnfinished(); err != nil {
		return nil, err
	}
	if e.config.Bootstrap == nil {
		e.config.Progress("joining the cluster through " + e.config.JoinAddress)
		return nil, e.join(ctx)
	}
	e.config.Progress("beginning a new cluster")
	material, err := ca.Bootstrap(ca.BootstrapConfig{
		Cluster: &provisionrv1.Cluster{
			Id:           strings.ToLower(rand.Text()[:8]),
			Name:         e.config.Bootstrap.Name,
			FeatureLevel: fsm.Level,
			DefaultZone:  state.DefaultZone,
		},
		Objects:   e.config.Bootstrap.Objects,
		Member:    e.self.wanted(),
		ServerKey: e.id.store.Key().Public(),
		Hosts:     e.config.Hosts(),
		Now:       time.Now(),
	})
	if err != nil {
		return nil, err
	}
	e.id.cluster = material.ClusterID
	if err := e.id.store.Put(material.Certificate, material.Roots); err != nil {
		return nil, err
	}
	return material, e.id.markBootstrap()
}

// removeUnfinished deletes the log of an interrupted bootstrap, which no client has seen. A log without the bootstrap mark belongs to
// a member that lost its identity, and is left alone.
func (e joiner) removeUnfinished() error {
	log := raftDir(e.config.DataDir)
	_, err := os.Stat(log)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && !e.id.bootstrapping() {
		return errs.New(errs.Conflict, "cannot start: %s holds the log of a cluster, but %s, which identifies that cluster, is missing", log, e.id.file()).
			WithHint("restore the file from a backup, or remove the data directory and rejoin the cluster")
	}
	if err == nil {
		err = os.RemoveAll(log)
	}
	if err != nil {
		return errs.New(errs.Internal, "cannot remove the log of an unfinished start: %w", err)
	}
	return nil
}

// createCluster commits the first commands of the cluster and hands out its first credentials.
func (e joiner) createCluster(ctx context.Context, node *consensus.Node, m *ca.Material) error {
	var requests []*raftlogv1.Request
	for _, cmd := range m.Commands {
		requests = append(requests, &raftlogv1.Request{Caller: e.self.caller(), Command: cmd})
	}
	results, err := node.Propose(ctx, requests...)
	if err != nil {
		return err
	}
	for _, r := range results {
		if r.Err != nil {
			return r.Err
		}
	}
	key, err := pki.NewKey()
	if err != nil {
		return err
	}
	cert, err := m.IssueUser(e.config.Store.Read().User(ca.Admin), key.Public(), pki.MaxUserTTL)
	if err != nil {
		return err
	}
	keyPEM, err := pki.EncodeKey(key)
	if err != nil {
		return err
	}
	if err := e.config.Bootstrap.Admin(cert, keyPEM, m.Roots); err != nil {
		return err
	}
	return e.id.saveMembership(memberID{Cluster: m.ClusterID, Name: e.config.Name}, m.Certificate, m.Roots)
}

// joinTimeout bounds the whole join.
const joinTimeout = 60 * time.Second

// join exchanges a join token for a certificate and saves the membership.
func (e joiner) join(ctx context.Context) error {
	c, id := &e.config, e.id
	token, err := ca.ParseServerToken(c.JoinToken)
	if err != nil {
		return err
	}
	csr, err := pki.NewCSR(id.store.Key())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	var options []grpc.DialOption
	if dial := c.Dial; dial != nil {
		options = append(options, grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return dial(ctx, "tcp", address) }))
	}
	answer, err := transport.Join(ctx, c.JoinAddress, token, csr, e.self.wanted(), options...)
	if err != nil {
		return errs.New(errs.KindOf(err), "cannot join the cluster through %s: %w", c.JoinAddress, err).
			WithHint("%s", cmp.Or(errs.HintOf(errs.FromRPC(err)),
				"make a new token with `provisionr cluster join-token` and check that the address is a member's API port"))
	}
	id.cluster = answer.ClusterId
	return id.saveMembership(memberID{Cluster: answer.ClusterId, Name: c.Name}, answer.Certificate, answer.Roots)
}
