package host

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/api/contexts"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/cluster"
	"github.com/provisionr/provisionr/server/state"
)

// listTimeout is how long `dev down` waits for running servers to list their pools.
const listTimeout = 5 * time.Second

// checkUnprotected returns an error if the cluster in a data directory has a pool with safety.protect, or if it cannot find that out.
// It first queries the running servers. If they do not respond, it stops them and reads their data from disk.
func checkUnprotected(ctx context.Context, data string) error {
	pools, err := listedPools(ctx, data)
	startHint := ""
	if err != nil {
		if err := stopServers(ctx, data); err != nil {
			return err
		}
		startHint = "start it with `provisionr dev` and "
		if pools, err = storedPools(data); err != nil {
			return errs.New(errs.Conflict, "cannot tell whether the cluster of %s has protected pools: %v", data, err).
				WithHint("to remove it with all its data anyway, add --delete-protected")
		}
	}
	var protected []string
	for _, p := range pools {
		if state.Protected(p) {
			protected = append(protected, p.GetMetadata().GetName())
		}
	}
	if len(protected) == 0 {
		return nil
	}
	return errs.New(errs.Conflict, "cannot remove the cluster of %s: safety.protect is set for %s", data, strings.Join(protected, ", ")).
		WithHint("first %srun `provisionr unprotect %s`, or add --delete-protected", startHint, strings.Join(protected, " "))
}

// listedPools lists the pools through the API of the cluster in a data directory, regardless of the user's current context.
func listedPools(ctx context.Context, data string) ([]*provisionrv1.Pool, error) {
	if _, err := os.Stat(filepath.Join(data, "ready")); err != nil {
		return nil, err
	}
	file, err := contexts.Load(filepath.Join(data, "admin", "config.yaml"))
	if err != nil {
		return nil, err
	}
	admin, err := file.Select(file.Current)
	if err != nil {
		return nil, err
	}
	c, err := session.Dial(admin, admin.Learned())
	if err != nil {
		return nil, err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	list, err := c.Pools.ListPools(ctx, &provisionrv1.ListPoolsRequest{Consistency: provisionrv1.Consistency_CONSISTENCY_LEADER})
	return list.GetPools(), err
}

// storedPools reads the pools from the stopped server with the newest data. It fails only if there is data and none can be read.
func storedPools(data string) (pools []*provisionrv1.Pool, failure error) {
	var newest uint64
	for _, dir := range globIn(data, "s[1-9]") {
		server, err := cluster.OpenOffline(dir, slog.New(slog.DiscardHandler))
		if err != nil {
			if !errs.Is(err, errs.NotFound) {
				failure = err
			}
			continue
		}
		if index, _ := server.LastChange(); index > newest {
			newest, pools = index, server.Pools()
		}
		_ = server.Close() // It was only read.
	}
	if newest == 0 {
		return nil, failure
	}
	return pools, nil
}
