package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/contexts"
)

const (
	// learnEvery is how often the CLI refreshes its list of servers.
	learnEvery = 10 * time.Minute
	// learnTimeout limits the delay that a refresh adds to a command.
	learnTimeout = time.Second
)

// refreshServers caches the cluster's servers and CA certificates, as a fallback for those in the context. Failures are ignored: the
// command has already done its work, and the next one tries again.
func (c *client) refreshServers(ctx context.Context) {
	if time.Since(c.context.Learned().At) < learnEvery {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, learnTimeout)
	defer cancel()
	r, err := c.Cluster.GetCluster(ctx, &provisionrv1.GetClusterRequest{Consistency: provisionrv1.Consistency_CONSISTENCY_STALE})
	if err != nil {
		return
	}
	_ = c.context.Learn(contexts.Learned{Servers: r.GetServers(), CA: roots(r), At: time.Now()})
}

// certificateSoon is how long before expiry users are warned about their certificate.
const certificateSoon = 14 * 24 * time.Hour

// warnOfExpiry prints a warning if the client certificate expires soon, while it can still be used to request a new one.
func (c *client) warnOfExpiry(w io.Writer) {
	if c.certificate == nil || time.Until(c.certificate.Leaf.NotAfter) > certificateSoon {
		return
	}
	fmt.Fprintf(w, "your certificate expires on %s: ask an admin to run `provisionr user issue-cert` before then\n", c.certificate.Leaf.NotAfter.Local().Format(time.DateOnly))
}

// roots returns the cluster's TLS CA certificates in PEM, or "" if the server reports none.
func roots(r *provisionrv1.GetClusterResponse) string {
	var all strings.Builder
	for _, a := range r.GetAuthorities() {
		all.WriteString(a.GetCertificate())
	}
	return all.String()
}
