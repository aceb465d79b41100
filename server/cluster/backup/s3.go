package backup

import (
	"context"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
)

// maxResponse bounds an XML response in bytes.
const maxResponse = 8 << 20

// pageSize is the number of keys that one request lists.
const pageSize = 500

// plainKey matches object keys that need no escaping in a URL or a signature.
var plainKey = regexp.MustCompile(`^[\w./-]*$`)

// plainEndpoint matches URLs without credentials.
var plainEndpoint = regexp.MustCompile(`^https?://[^@?#\s]+$`)

// bucket is a store in Amazon S3 or a compatible service. It uses the AWS SDK for credentials and signatures only: four simple
// requests do not justify compiling the SDK's very large S3 client.
type bucket struct {
	name, prefix     string
	region, endpoint string
}

func parseBucket(destination string) (b bucket, ok bool) {
	u, err := url.Parse(destination)
	if err != nil || u.Scheme != "s3" || u.Host == "" || u.User != nil || !plainKey.MatchString(u.Host+u.Path) {
		return b, false
	}
	// An endpoint that was silently dropped would send the backups to Amazon.
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil || query.Has("endpoint") && !plainEndpoint.MatchString(query.Get("endpoint")) {
		return b, false
	}
	b = bucket{name: u.Host, region: query.Get("region"), endpoint: strings.TrimSuffix(query.Get("endpoint"), "/")}
	if prefix := strings.Trim(u.Path, "/"); prefix != "" {
		b.prefix = prefix + "/"
	}
	query.Del("region")
	query.Del("endpoint")
	return b, len(query) == 0
}

// call returns the body of a successful response. It follows no redirects, and leaves retries to the scheduler.
func (b bucket) call(ctx context.Context, method, resource string, body []byte) (io.ReadCloser, error) {
	response, err := b.send(ctx, method, resource, body)
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= http.StatusMultipleChoices {
		var failure struct{ Code, Message string }
		_ = decodeXML(response.Body, &failure) // Without details, the status is still reported.
		return nil, fmt.Errorf("bucket %s: %s: %.100s %.300s", b.name, response.Status, failure.Code, failure.Message)
	}
	return response.Body, nil
}

func decodeXML(body io.ReadCloser, into any) error {
	defer body.Close()
	return xml.NewDecoder(io.LimitReader(body, maxResponse)).Decode(into)
}

func discard(body io.ReadCloser, err error) error {
	if err != nil {
		return err
	}
	return body.Close()
}

func (b bucket) put(ctx context.Context, name string, data []byte) error {
	return discard(b.call(ctx, http.MethodPut, "/"+b.prefix+name, data))
}

func (b bucket) open(ctx context.Context, name string) (io.ReadCloser, error) {
	return b.call(ctx, http.MethodGet, "/"+b.prefix+name, nil)
}

func (b bucket) remove(ctx context.Context, name string) error {
	return discard(b.call(ctx, http.MethodDelete, "/"+b.prefix+name, nil))
}

func (b bucket) list(ctx context.Context, prefix string) (names []string, err error) {
	for query := (url.Values{"list-type": {"2"}, "prefix": {b.prefix + prefix}, "max-keys": {fmt.Sprint(pageSize)}}); ; {
		var page struct {
			Keys []string `xml:"Contents>Key"`
			Next string   `xml:"NextContinuationToken"`
		}
		body, err := b.call(ctx, http.MethodGet, "?"+query.Encode(), nil)
		if err == nil {
			err = decodeXML(body, &page)
		}
		if err != nil {
			return nil, err
		}
		for _, key := range page.Keys {
			names = append(names, strings.TrimPrefix(key, b.prefix))
		}
		if page.Next == "" {
			return names, nil
		}
		query.Set("continuation-token", page.Next)
	}
}
