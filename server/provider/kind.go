package provider

import (
	"log/slog"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Kind creates the providers of one field of ProviderSpec.type. Each provider's package has one, and cmd/provisionr lists them.
type Kind struct {
	// Name of the field in a manifest, such as aws.
	Name string
	// New creates a provider without calling any API.
	New func(Env, *provisionrv1.Provider) (Provider, error)
}

// Env is what a member gives to the providers that it creates.
type Env struct {
	// ClusterID marks the cluster's resources.
	ClusterID string
	// Logger names the provider.
	Logger *slog.Logger
}
