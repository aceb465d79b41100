package session

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/api/contexts"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// learnEvery is how often the CLI refreshes its list of servers.
	learnEvery = 10 * time.Minute
	// fullCluster is the smallest cluster that survives a server's failure. A smaller cluster may be growing, so every command
	// refreshes its list.
	fullCluster = 3
	// learnTimeout limits the delay that a refresh adds to a command.
	learnTimeout = time.Second
)

// refreshServers caches the cluster's servers and CA certificates, as a fallback for those in the context. It also caches the
// feature level, which saves later commands the client's check of the release. Failures are ignored: the command has already done
// its work, and the next one tries again.
func (c *Client) refreshServers(ctx context.Context) {
	known := c.Context.Learned()
	fresh := time.Since(known.At) < learnEvery
	if fresh && len(known.Servers) >= fullCluster {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, learnTimeout)
	defer cancel()
	r, err := c.Cluster.GetCluster(ctx, &provisionrv1.GetClusterRequest{Consistency: provisionrv1.Consistency_CONSISTENCY_STALE})
	level := r.GetCluster().GetFeatureLevel()
	if err != nil || (fresh && slices.Equal(known.Servers, r.GetServers()) && known.FeatureLevel == level) {
		return
	}
	_ = c.Context.Learn(contexts.Learned{Servers: r.GetServers(), CA: Roots(r), FeatureLevel: level, At: time.Now()})
}

// certificateSoon is how long before expiry users are warned about their certificate.
const certificateSoon = 14 * 24 * time.Hour

// warnOfExpiry prints a warning if the client certificate expires soon, while it can still be used to request a new one.
func (c *Client) warnOfExpiry(w io.Writer) {
	if c.certificate == nil || time.Until(c.certificate.Leaf.NotAfter) > certificateSoon {
		return
	}
	day := c.certificate.Leaf.NotAfter.Local().Format(time.DateOnly)
	fmt.Fprintf(w, "your certificate expires on %s: ask an admin to run `provisionr user issue-cert` before then\n", day)
}

// Roots returns the cluster's TLS CA certificates in PEM, or "" if the server reports none.
func Roots(r *provisionrv1.GetClusterResponse) string {
	var all strings.Builder
	for _, a := range r.GetAuthorities() {
		all.WriteString(a.GetCertificate())
	}
	return all.String()
}
