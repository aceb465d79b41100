package host

import (
	"errors"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/provider"
)

// Unknown converts err to a provider error, using a format with one %w. Nil and provider errors are returned unchanged, permanent errors
// become Invalid, and all others Unknown.
func Unknown(format string, err error) error {
	if _, isProviderError := errors.AsType[*provider.Error](err); isProviderError || err == nil {
		return err
	}
	if errs.Is(err, errs.Unsupported) || errs.Is(err, errs.Invalid) || errs.Is(err, errs.Conflict) {
		e := provider.Errorf(provider.Invalid, format, err)
		if hint := errs.HintOf(err); hint != "" {
			e.Message += ": " + hint
		}
		return e
	}
	return provider.Errorf(provider.Unknown, format, err)
}
