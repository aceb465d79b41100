package hosting

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/host/cgroup"
	"github.com/provisionr/provisionr/server/provider/host/network"
	"github.com/provisionr/provisionr/server/provider/local"
	"github.com/provisionr/provisionr/server/provider/qemu"
)

// Clean removes a stopped member's machines, and everything created for them, from this host.
func Clean(ctx context.Context, dataDir, cluster string, logger *slog.Logger) error {
	err := cleanLocal(ctx, dataDir, cluster, logger)
	names, readErr := os.ReadDir(qemu.Dir(dataDir))
	if readErr != nil && !errors.Is(readErr, fs.ErrNotExist) {
		err = errors.Join(err, errs.New(errs.Internal, "cannot look for virtual machines: %w", readErr))
	}
	for _, name := range names {
		p, newErr := qemu.New(qemu.Config{Site: host.Site{
			ClusterID: cluster, Name: name.Name(), DataDir: filepath.Join(qemu.Dir(dataDir), name.Name()), Logger: logger,
		}})
		if newErr == nil {
			newErr = p.Cleanup(ctx)
		}
		err = errors.Join(err, newErr)
	}
	return err
}

// Release removes the bridges, rules, cgroups and kernel settings of a stopped member, unless it has machines or kept disks on this
// host. Its data stays, and its next start sets them up again. The caller holds the lock of the data directory.
func Release(ctx context.Context, dataDir, clusterID string) error {
	data := os.DirFS(dataDir)
	glob := func(pattern ...string) []string {
		names, _ := fs.Glob(data, filepath.Join(pattern...)) // The patterns are valid.
		return names
	}
	localDir, qemuDirs := local.Dir(""), filepath.Join(qemu.Dir(""), "*")
	if len(glob(localDir, "machines", "*"))+len(glob(qemuDirs, "machines", "*"))+len(glob(qemuDirs, "disks", "*")) > 0 {
		return nil
	}
	var scopes []string
	if len(glob(localDir)) > 0 {
		scopes = append(scopes, host.Scope(clusterID, ""))
	}
	for _, dir := range glob(qemuDirs) {
		scopes = append(scopes, host.Scope(clusterID, filepath.Base(dir)))
	}
	var failed error
	for _, scope := range scopes {
		group, err := cgroup.Of(scope, "")
		if err == nil {
			err = group.Destroy(ctx)
		}
		failed = errors.Join(failed, err, network.Release(ctx, scope))
	}
	return failed
}

func cleanLocal(ctx context.Context, dataDir, cluster string, logger *slog.Logger) error {
	dir := local.Dir(dataDir)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	p, err := local.New(local.Config{ClusterID: cluster, DataDir: dir, Logger: logger})
	if err != nil {
		return err
	}
	return p.Cleanup(ctx)
}
