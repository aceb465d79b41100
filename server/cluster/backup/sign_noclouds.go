//go:build noclouds

package backup

import (
	"context"
	"errors"
	"net/http"
)

func (bucket) send(context.Context, string, string, []byte) (*http.Response, error) {
	return nil, errors.New("this server was built without S3: use a release, or `make build`")
}
