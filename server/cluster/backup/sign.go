//go:build !noclouds

package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
)

// send signs and sends one S3 request. It reloads the AWS configuration each time, so that rotated credentials need no restart.
func (b bucket) send(ctx context.Context, method, resource string, body []byte) (*http.Response, error) {
	c, err := b.configuration(ctx)
	if err != nil {
		return nil, err
	}
	r, err := b.sign(ctx, c, method, resource, body)
	if err != nil {
		return nil, err
	}
	transport := http.DefaultTransport
	if client, ok := c.HTTPClient.(*awshttp.BuildableClient); ok {
		transport = client.GetTransport() // This transport trusts AWS_CA_BUNDLE.
		r.Close = true                    // The transport is not reused, so leave no idle connection.
	}
	return transport.RoundTrip(r)
}

func (b bucket) configuration(ctx context.Context) (aws.Config, error) {
	return config.LoadDefaultConfig(ctx, config.WithRegion(b.region), config.WithDefaultRegion("us-east-1"))
}

// configuredEndpoint returns the endpoint that the SDK's S3 client would use, or "". The environment takes precedence over the profile,
// and in each of them the setting for S3 takes precedence over the setting for all services.
func configuredEndpoint(ctx context.Context, c aws.Config) string {
	if ignore, _, _ := config.GetIgnoreConfiguredEndpoints(ctx, c.ConfigSources); ignore {
		return ""
	}
	var ofProfile string
	for _, source := range c.ConfigSources {
		if profile, ok := source.(config.SharedConfig); ok {
			ofProfile, _, _ = profile.GetServiceBaseEndpoint(ctx, "S3")
		}
	}
	endpoint := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), ofProfile, aws.ToString(c.BaseEndpoint))
	return strings.TrimSuffix(endpoint, "/")
}

// sign returns a signed path-style request.
func (b bucket) sign(ctx context.Context, c aws.Config, method, resource string, body []byte) (*http.Request, error) {
	credentials, err := c.Credentials.Retrieve(ctx)
	if err != nil {
		return nil, err
	}
	endpoint := cmp.Or(b.endpoint, configuredEndpoint(ctx, c), "https://s3."+c.Region+"."+domain(c.Region))
	r, err := http.NewRequestWithContext(ctx, method, endpoint+"/"+b.name+resource, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(body)
	hash := hex.EncodeToString(sum[:])
	r.Header.Set("X-Amz-Content-Sha256", hash)
	if method == http.MethodPut {
		// Buckets with Object Lock require a checksum (PutObject, Amazon S3 API Reference). Some compatible services know only this one.
		digest := md5.Sum(body)
		r.Header.Set("Content-MD5", base64.StdEncoding.EncodeToString(digest[:]))
	}
	return r, v4.NewSigner().SignHTTP(ctx, credentials, r, hash, "s3", c.Region, time.Now())
}

// domain returns the DNS suffix of a region's partition (partitions.json of the AWS SDK). AWS's isolated partitions are not covered:
// their users must configure an endpoint.
func domain(region string) string {
	switch {
	case strings.HasPrefix(region, "cn-"):
		return "amazonaws.com.cn"
	case strings.HasPrefix(region, "eusc-"):
		return "amazonaws.eu"
	}
	return "amazonaws.com"
}
