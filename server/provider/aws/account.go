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
	// accountTTL only bounds the cache, because an access key never moves to another account.
	accountTTL = 24 * time.Hour
	// A private network may have no route to STS. accountTimeout and accountRetry keep that from delaying every list.
	accountTimeout, accountRetry = 5 * time.Second, 30 * time.Second
)

// identity is what STS answered about an access key.
type identity struct {
	account string
	err     error
	at      time.Time
}

// Account implements provider.Identified: ACCOUNT/REGION, and @HOST for an EC2 that is not AWS's own. GetCallerIdentity needs no
// permission (STS API reference).
func (p *Provider) Account(ctx context.Context) (string, error) {
	const doing = "ask STS for the account"
	api, err := p.api(ctx)
	if err != nil {
		return "", err
	}
	options := api.ec2.Options()
	key, err := options.Credentials.Retrieve(ctx)
	if err != nil {
		return "", p.classify(ctx, doing, err)
	}
	usable := func(i identity) bool { return i.err == nil || time.Since(i.at) < accountRetry }
	found, err := provider.CachedIf(ctx, &p.cache, "account "+key.AccessKeyID, accountTTL, usable, func() (identity, error) {
		asking, cancel := context.WithTimeout(ctx, accountTimeout)
		defer cancel()
		out, err := api.sts.GetCallerIdentity(asking, &sts.GetCallerIdentityInput{})
		switch {
		case err == nil:
			return identity{account: awssdk.ToString(out.Account)}, nil
		case ctx.Err() != nil:
			return identity{}, p.classify(ctx, doing, err)
		case api.foreign && p.unimplemented(ctx, err, "its accounts cannot be told apart"):
			return identity{account: "-"}, nil
		}
		return identity{err: p.classify(asking, doing, err), at: time.Now()}, nil
	})
	if err != nil {
		return "", err
	}
	if found.err != nil {
		return "", found.err
	}
	account := found.account + "/" + p.config.Spec.GetRegion()
	if at, err := url.Parse(awssdk.ToString(options.BaseEndpoint)); err == nil && api.foreign {
		account += "@" + at.Host
	}
	return account, nil
}
