package host

import (
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/access/signin"
)

// accessFlags configure sign-in and rate limits.
type accessFlags struct {
	oidc       signin.OIDC
	secretFile string
	rateLimit  uint32
}

func (f *accessFlags) register(flags *pflag.FlagSet) {
	flags.StringVar(&f.oidc.Issuer, "oidc-issuer", "", "URL of the OpenID Connect issuer that people sign in with; give it to all servers")
	flags.StringVar(&f.oidc.ClientID, "oidc-client-id", "", "client ID registered with the issuer")
	flags.StringVar(&f.secretFile, "oidc-client-secret-file", "", "file that holds the client secret (default: a public client)")
	flags.StringSliceVar(&f.oidc.Scopes, "oidc-scope", nil, "scopes to request in addition to openid and email")
	flags.StringVar(&f.oidc.GroupsClaim, "oidc-groups-claim", "groups", "claim that lists a person's groups")
	flags.Uint32Var(&f.rateLimit, "api-rate-limit", auth.DefaultRateLimit, "API requests per second for each token or certificate")
}

func (f *accessFlags) apply(c *server.Config) error {
	c.OIDC, c.APIRateLimit = f.oidc, int(f.rateLimit)
	if f.secretFile != "" {
		secret, err := os.ReadFile(f.secretFile)
		if err != nil {
			return errs.New(errs.Invalid, "--oidc-client-secret-file: %w", err).WithHint("give a file that the server's user can read")
		}
		c.OIDC.ClientSecret = strings.TrimSpace(string(secret))
	}
	return nil
}
