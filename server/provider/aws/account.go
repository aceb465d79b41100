package aws

import (
	"context"
	"net/url"
	"time"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/provisionr/provisionr/server/provider"
)

const (
	// accountTTL is how long an access key's account is cached. It only bounds the cache, because a key never moves to another account.
	accountTTL = 24 * time.Hour
	// accountTimeout bounds the call to STS, and accountRetry is how long a failure is cached. A private network may have no route
	// to STS, which must not delay every listing of instances.
	accountTimeout = 5 * time.Second
	accountRetry   = 30 * time.Second
)

// accountLookup is the cached result of GetCallerIdentity for an access key: its account ID, or an error.
type accountLookup struct {
	account  string
	err      error
	failedAt time.Time
}

// Account implements provider.Identified. It returns "ACCOUNT/REGION", followed by "@HOST" for an EC2-compatible server that AWS does
// not run. It calls GetCallerIdentity, which needs no permission (STS API reference).
func (p *Provider) Account(ctx context.Context) (string, error) {
	const operation = "ask STS for the account"
	api, err := p.api(ctx)
	if err != nil {
		return "", err
	}
	options := api.ec2.Options()
	key, err := options.Credentials.Retrieve(ctx)
	if err != nil {
		return "", p.classify(ctx, operation, err)
	}
	usable := func(i accountLookup) bool { return i.err == nil || time.Since(i.failedAt) < accountRetry }
	found, err := provider.CachedIf(ctx, &p.cache, "account "+key.AccessKeyID, accountTTL, usable, func() (accountLookup, error) {
		callCtx, cancel := context.WithTimeout(ctx, accountTimeout)
		defer cancel()
		out, err := api.sts.GetCallerIdentity(callCtx, &sts.GetCallerIdentityInput{})
		switch {
		case err == nil:
			return accountLookup{account: awssdk.ToString(out.Account)}, nil
		case ctx.Err() != nil:
			return accountLookup{}, p.classify(ctx, operation, err)
		case api.thirdParty && p.unimplemented(ctx, err, "its accounts cannot be told apart"):
			return accountLookup{account: "-"}, nil
		}
		return accountLookup{err: p.classify(callCtx, operation, err), failedAt: time.Now()}, nil
	})
	if err != nil {
		return "", err
	}
	if found.err != nil {
		return "", found.err
	}
	account := found.account + "/" + p.config.Spec.GetRegion()
	if endpointURL, err := url.Parse(awssdk.ToString(options.BaseEndpoint)); err == nil && api.thirdParty {
		account += "@" + endpointURL.Host
	}
	return account, nil
}
