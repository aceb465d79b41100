package cluster

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	"github.com/provisionr/provisionr/server/ca"
	"github.com/provisionr/provisionr/server/member"
)

// joinTimeout bounds the whole join.
const joinTimeout = 60 * time.Second

// join exchanges a join token for a certificate and saves the membership.
func (e entry) join(ctx context.Context) error {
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
	answer, err := member.Join(ctx, c.JoinAddress, token, csr, e.self.wanted(), options...)
	if err != nil {
		return errs.New(errs.KindOf(err), "cannot join the cluster through %s: %w", c.JoinAddress, err).
			WithHint("make a new token with `provisionr cluster join-token` and check that the address is a member's API port")
	}
	return id.saveMembership(memberID{Cluster: answer.ClusterId, Name: c.Name}, answer.Certificate, answer.Roots)
}
