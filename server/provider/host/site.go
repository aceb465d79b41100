package host

import (
	"cmp"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host/archive"
)

// Site configures where a provider stores its machines on this host and where it gets their packages.
type Site struct {
	// ClusterID marks the cluster's resources on the host. Required: lower-case letters, digits and hyphens.
	ClusterID string
	// Name of the Provider object, which separates the resources of providers on one host. Empty for the default provider.
	Name string
	// DataDir holds the machines; no other provider may use it. Required; it is created.
	DataDir string
	// Archive configures the source and cache of packages and root file systems.
	Archive archive.Config
	// Logger defaults to slog.Default.
	Logger *slog.Logger
}

// NewSite returns the site of the named provider, which stores its machines in dir.
func NewSite(env provider.Env, name, dir string) Site {
	return Site{
		ClusterID: env.ClusterID, Name: name, DataDir: dir, Logger: env.Logger,
		Archive: archive.Config{CacheDir: env.CacheDir, AllowHosts: env.RepositoryHost, Progress: env.Progress, Logger: env.Logger},
	}
}

// Complete validates the site and fills in defaults.
func (s *Site) Complete() error {
	validName := s.Name == "" || ValidID(s.Name)
	if !ValidID(s.ClusterID) || !validName {
		return errs.New(errs.Invalid, "cannot use this host: invalid cluster id %q or provider name %q", s.ClusterID, s.Name)
	}
	s.Logger = cmp.Or(s.Logger, slog.Default())
	s.Archive.Complete(s.Logger)
	for _, dir := range []*string{&s.DataDir, &s.Archive.CacheDir} {
		if *dir == "" || strings.Contains(*dir, "\n") {
			return errs.New(errs.Invalid, "cannot use this host: invalid directory %q", *dir)
		}
		absolute, err := filepath.Abs(*dir)
		if err != nil {
			return errs.New(errs.Internal, "cannot find directory %s: %w", *dir, err)
		}
		*dir = absolute
	}
	return nil
}

// Scope returns the name that marks the provider's resources on the host.
func (s *Site) Scope() string { return Scope(s.ClusterID, s.Name) }

// Capabilities returns the capabilities of a provider on this host. The settle window (how long an instance may still appear after a
// launch's deadline) is short, because a launch cannot continue after Launch has returned or the server has died.
func Capabilities() provider.Capabilities {
	return provider.Capabilities{SettleWindow: 2 * time.Second, HostBound: true, UserDataLimit: 1 << 20, ManagedAddresses: true, Start: true}
}

// Kind returns a kind of provider that has [Capabilities].
func Kind(name string, build func(provider.Env, *provisionrv1.Provider) (provider.Provider, error)) provider.Kind {
	return provider.Kind{Name: name, New: build, Capabilities: func(*provisionrv1.Provider) provider.Capabilities { return Capabilities() }}
}

// CheckLaunch returns Invalid for a request that is malformed or belongs to another cluster.
func (s *Site) CheckLaunch(launch provider.LaunchRequest) error {
	switch id, cluster := launch.Request.GetMachineId(), launch.Request.GetClusterId(); {
	case !ValidID(id):
		return provider.Errorf(provider.Invalid, "cannot launch machine: invalid id %q", id)
	case cluster != s.ClusterID:
		return provider.Errorf(provider.Invalid, "cannot launch machine %s: it belongs to cluster %q, not %q", id, cluster, s.ClusterID)
	}
	return launch.Check(Capabilities().UserDataLimit)
}
