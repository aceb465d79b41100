package hosting

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/host/cgroup"
	"github.com/provisionr/provisionr/server/provider/host/network"
	"github.com/provisionr/provisionr/server/provider/local"
	"github.com/provisionr/provisionr/server/provider/qemu"
)

// Clean deletes the containers and QEMU machines that a stopped server has on this host, and everything that was created for them.
func Clean(ctx context.Context, dataDir, cluster string, logger *slog.Logger) error {
	var err error
	providersIn := func(dir string) []fs.DirEntry {
		names, readErr := os.ReadDir(dir)
		if readErr != nil && !errors.Is(readErr, fs.ErrNotExist) {
			err = errors.Join(err, errs.New(errs.Internal, "cannot look for machines: %w", readErr))
		}
		return names
	}
	// The default container provider has its data in local.Dir, and each additional one has a folder in local.FurtherDir.
	for _, name := range providersIn(local.FurtherDir(dataDir)) {
		dir := filepath.Join(local.FurtherDir(dataDir), name.Name())
		err = errors.Join(err, cleanLocal(ctx, local.Config{ClusterID: cluster, Name: name.Name(), DataDir: dir, Logger: logger}))
	}
	err = errors.Join(err, cleanLocal(ctx, local.Config{ClusterID: cluster, DataDir: local.Dir(dataDir), Logger: logger}))
	for _, name := range providersIn(qemu.Dir(dataDir)) {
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

// Release removes the bridges, firewall rules, cgroups and kernel settings that a stopped server has set up on this host. It does
// nothing if the server still has machines or persistent disks here. Unlike Clean it deletes no data, and the server's next start sets
// the host up again. The caller must hold the lock of the data directory.
func Release(ctx context.Context, dataDir, clusterID string) error {
	data := os.DirFS(dataDir)
	glob := func(pattern ...string) []string {
		names, _ := fs.Glob(data, filepath.Join(pattern...)) // The patterns are valid.
		return names
	}
	localDir, named := local.Dir(""), append(glob(qemu.Dir(""), "*"), glob(local.FurtherDir(""), "*")...)
	inUse := func(dir string) bool { return len(glob(dir, "machines", "*"))+len(glob(dir, "disks", "*")) > 0 }
	if inUse(localDir) || slices.ContainsFunc(named, inUse) {
		return nil
	}
	var scopes []string
	if len(glob(localDir)) > 0 {
		scopes = append(scopes, host.Scope(clusterID, ""))
	}
	for _, dir := range named {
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

func cleanLocal(ctx context.Context, config local.Config) error {
	if _, err := os.Stat(config.DataDir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	p, err := local.New(config)
	if err != nil {
		return err
	}
	return p.Cleanup(ctx)
}
