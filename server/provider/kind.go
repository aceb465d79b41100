package provider

import (
	"iter"
	"log/slog"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Kind is the factory for one type of provider, which corresponds to one field of the oneof ProviderSpec.type. Each provider package
// declares a Kind, and cmd/provisionr lists them all. The features that a type supports, its validation and the settings that locate
// its machines are declared as protobuf options on that field's message: see ADR 18.
type Kind struct {
	// Name of the field in a manifest, such as aws.
	Name string
	// New creates a provider without calling any API.
	New func(Env, *provisionrv1.Provider) (Provider, error)
	// Capabilities describes a provider that runs on a single server, its owner, to the other servers. It is required if the type's
	// message has an owner field.
	Capabilities func(*provisionrv1.Provider) Capabilities
}

// Env contains the dependencies that a server (a member of the cluster) passes to the providers that it creates.
type Env struct {
	// Member is the server's name, and ClusterID marks the cluster's resources.
	Member, ClusterID string
	// DataDir is the server's data directory. CacheDir stores reproducible data for all clusters on the host.
	DataDir, CacheDir string
	// Plugins has the path of each plugin that the server is configured with, by name.
	Plugins map[string]string
	// Machines yields the server's current records of all machines.
	Machines func() iter.Seq[*provisionrv1.Machine]
	// Machine returns the record of the machine with the given ID, or nil.
	Machine func(id string) *provisionrv1.Machine
	// RepositoryHost reports whether a pool has a package repository on a host.
	RepositoryHost func(host string) bool
	// Local is the provider of system containers that was started with the server, or nil.
	Local Provider
	// Progress is called with a line of text for each slow step.
	Progress func(line string)
	// Logger already has the provider's name as an attribute.
	Logger *slog.Logger
}
