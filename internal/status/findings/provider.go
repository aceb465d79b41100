package findings

import (
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// WrongAccount says that the servers reach another account than a provider's, and what mends that.
func WrongAccount(p *provisionrv1.Provider, reached string) *errs.Error {
	name, recorded := p.GetMetadata().GetName(), p.GetStatus().GetAccount()
	return errs.New(errs.Conflict, "provider %s reaches account %s instead of %s, so it launches and deletes nothing", name, reached, recorded).
		WithHint("restore its settings and the servers' credentials, or give up the old account with `provisionr provider lost %s`", name)
}
