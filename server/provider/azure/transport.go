package azure

import (
	"context"
	"errors"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/cloud"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"

	"github.com/provisionr/provisionr/server/provider"
)

// The classes of API requests. Each has its own token bucket.
const reads, writes, vmLists = "read", "write", "list VMs"

// newLimiter returns the account's rate limiter, which leaves a fifth of each of Azure's limits to other clients. Resource Manager
// allows bursts of 250 reads, refilled at 25 a second, and of 200 writes, refilled at 10 a second ("Understand how Azure Resource
// Manager throttles requests"). Compute allows 500 writes and 300 lists of VMs a minute ("Compute throttling limits").
func newLimiter(callsPerSecond float64) *provider.Limiter {
	return provider.NewLimiter(provider.Bucket{Size: int(callsPerSecond), Rate: callsPerSecond}, map[string]provider.Bucket{
		reads: {Size: 160, Rate: 16}, vmLists: {Size: 40, Rate: 4}, writes: {Size: 160, Rate: 6.5},
	})
}

func classOf(r *http.Request) string {
	switch {
	case r.Method != http.MethodGet:
		return writes
	case strings.HasSuffix(r.URL.Path, "/virtualMachines"):
		return vmLists
	}
	return reads
}

// perVMLimiter is a transport that stays within Azure's rate limits for each VM. Without it, a machine with many launch attempts would
// get a 429 response, which pauses all requests of the account.
type perVMLimiter struct {
	next    http.RoundTripper
	buckets provider.Cache
}

// RoundTrip implements http.RoundTripper.
func (p *perVMLimiter) RoundTrip(r *http.Request) (*http.Response, error) {
	_, rest, aboutVM := strings.Cut(r.URL.Path, "/virtualMachines/")
	if !aboutVM {
		return p.next.RoundTrip(r)
	}
	name, _, _ := strings.Cut(rest, "/")
	limiter, err := provider.Cached(r.Context(), &p.buckets, name, time.Hour, func() (*provider.Limiter, error) {
		// "Compute throttling limits" has buckets of 12 for each kind of write, and of 36 for reads, which refill in three minutes.
		write := provider.Bucket{Size: 10, Rate: 3.5 / 60}
		return provider.NewLimiter(provider.Bucket{}, map[string]provider.Bucket{
			http.MethodPut: write, http.MethodPost: write, http.MethodDelete: write, http.MethodGet: {Size: 30, Rate: 11.0 / 60},
		}), nil
	})
	if err == nil {
		err = limiter.Wait(r.Context(), r.Method)
	}
	if err != nil {
		if r.Body != nil {
			_ = r.Body.Close() // required of a RoundTripper
		}
		return nil, err
	}
	return p.next.RoundTrip(r)
}

// credential loads its source on first use, and keeps the SDK's messages out of errors, because they quote whole responses.
type credential struct {
	source func() (azcore.TokenCredential, error)
}

// newCredential wraps source. If source is nil, it uses the SDK's default credential chain for the cloud that host, the Resource
// Manager endpoint, belongs to.
func newCredential(source azcore.TokenCredential, host string) credential {
	return credential{sync.OnceValues(func() (azcore.TokenCredential, error) {
		if source != nil {
			return source, nil
		}
		// For other hosts the SDK uses AZURE_AUTHORITY_HOST, or else the public cloud.
		national := map[string]cloud.Configuration{
			"management.usgovcloudapi.net": cloud.AzureGovernment, "management.chinacloudapi.cn": cloud.AzureChina,
		}
		options := azidentity.DefaultAzureCredentialOptions{ClientOptions: policy.ClientOptions{Cloud: national[host]}}
		return azidentity.NewDefaultAzureCredential(&options)
	})}
}

var signInCode = regexp.MustCompile(`AADSTS\d+`)

// GetToken implements azcore.TokenCredential.
func (c credential) GetToken(ctx context.Context, options policy.TokenRequestOptions) (token azcore.AccessToken, err error) {
	source, err := c.source()
	if err == nil {
		token, err = source.GetToken(ctx, options)
	}
	if err == nil {
		return token, nil
	}
	if ctx.Err() != nil {
		return token, provider.Errorf(provider.Unknown, "waiting for a token: %w", ctx.Err())
	}
	if failed, ok := errors.AsType[*azidentity.AuthenticationFailedError](err); ok && failed.RawResponse != nil {
		if status := failed.RawResponse.StatusCode; status >= http.StatusInternalServerError || status == http.StatusTooManyRequests {
			return token, provider.Errorf(provider.Unknown, "the token service answered with status %d", status)
		}
	}
	why := "no credentials were found, or the token service cannot be reached"
	if code := signInCode.FindString(err.Error()); code != "" {
		why = "Entra ID rejected the credentials with " + code
	}
	return token, provider.Errorf(provider.Unauthorized, "%s: %s", why, credentialsHint)
}
