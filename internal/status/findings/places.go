package findings

import (
	"fmt"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Places describes how a pool's machines are spread over providers and networks, as in "2 at aws (network vpc), 1 at gce". It returns
// "" for a pool that uses only one provider and network.
func Places(status *provisionrv1.PoolStatus) string {
	if len(status.GetPlaces()) < 2 {
		return ""
	}
	var parts []string
	for _, at := range status.GetPlaces() {
		parts = append(parts, fmt.Sprintf("%d at %s", at.GetMachines(), Place(at.GetProvider(), at.GetNetwork())))
	}
	return strings.Join(parts, ", ")
}

// Place formats a provider and a network. It omits the network if that is empty or has the provider's name.
func Place(provider, network string) string {
	if network == "" || network == provider {
		return provider
	}
	return provider + " (network " + network + ")"
}

// WrongAccount returns the error for a provider whose credentials reach a different cloud account than the recorded one.
func WrongAccount(p *provisionrv1.Provider, reached string) *errs.Error {
	name, recorded := p.GetMetadata().GetName(), p.GetStatus().GetAccount()
	return errs.New(errs.Conflict, "provider %s reaches account %s instead of %s, so it launches and deletes nothing", name, reached, recorded).
		WithHint("restore its settings and the servers' credentials, or give up the old account with `provisionr provider lost %s`", name)
}
