//go:build !noclouds

package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"time"

	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/config"
)

// sign returns a signed path-style request. It reloads the AWS configuration, so that rotated credentials need no restart.
func (b bucket) sign(ctx context.Context, method, resource string, body []byte) (*http.Request, error) {
	c, err := config.LoadDefaultConfig(ctx, config.WithRegion(b.region), config.WithDefaultRegion("us-east-1"))
	if err != nil {
		return nil, err
	}
	credentials, err := c.Credentials.Retrieve(ctx)
	if err != nil {
		return nil, err
	}
	endpoint := cmp.Or(b.endpoint, "https://s3."+c.Region+".amazonaws.com")
	r, err := http.NewRequestWithContext(ctx, method, endpoint+"/"+b.name+resource, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(body)
	hash := hex.EncodeToString(sum[:])
	r.Header.Set("X-Amz-Content-Sha256", hash)
	if method == http.MethodPut && b.endpoint == "" {
		// Buckets with Object Lock require this header. Some compatible services reject it.
		r.Header.Set("X-Amz-Checksum-Sha256", base64.StdEncoding.EncodeToString(sum[:]))
	}
	return r, v4.NewSigner().SignHTTP(ctx, credentials, r, hash, "s3", c.Region, time.Now())
}
