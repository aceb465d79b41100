package scaling

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// maxResponse bounds a response, in bytes. A longer one is an error.
const maxResponse = 4 << 20

// Fetch reads an autoscaled pool's demand, such as the length of a job queue, from the source's URL. Errors are shown to users with
// read-only access, so they quote neither the response nor the URL's path.
func Fetch(ctx context.Context, source *provisionrv1.Demand, secret string) (float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, source.GetUrl(), nil)
	if err != nil {
		return 0, errors.New("the URL is not valid")
	}
	req.Header.Set("Accept", "application/json, text/plain")
	if secret = strings.TrimSpace(secret); source.GetUser() != "" {
		req.SetBasicAuth(source.GetUser(), secret)
	} else if secret != "" {
		req.Header.Set("Authorization", "Bearer "+secret)
	}
	client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := client.Do(req)
	if err != nil {
		return 0, fmt.Errorf("cannot reach %s: %w", req.URL.Host, cause(err))
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return 0, fmt.Errorf("%s answered %d %s", req.URL.Host, resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponse+1))
	switch {
	case err != nil:
		return 0, fmt.Errorf("cannot read from %s: %w", req.URL.Host, cause(err))
	case len(body) > maxResponse:
		return 0, fmt.Errorf("the answer is longer than %d MiB", maxResponse>>20)
	}
	return Parse(body, source.GetField())
}

// cause strips the URL and the local port from a request's error.
func cause(err error) error {
	if e, ok := errors.AsType[*net.OpError](err); ok {
		return e.Err
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}

// Parse returns the number at a dotted path in a JSON text: a number, a string that holds one, or the length of a list. The result
// is finite and not negative.
func Parse(answer []byte, path string) (float64, error) {
	var value any
	if json.Unmarshal(answer, &value) != nil {
		return 0, errors.New("the answer is neither a number nor JSON")
	}
	what := "the answer"
	if path != "" {
		what = fmt.Sprintf("field %q", path)
		for key := range strings.SplitSeq(path, ".") {
			if value = child(value, key); value == nil {
				return 0, fmt.Errorf("the answer has no %s", what)
			}
		}
	}
	if list, ok := value.([]any); ok {
		return float64(len(list)), nil
	}
	n, err := strconv.ParseFloat(fmt.Sprint(value), 64)
	if err != nil || n < 0 || math.IsNaN(n) || math.IsInf(n, 0) {
		return 0, fmt.Errorf("%s is not a list or a number of 0 or more", what)
	}
	return n, nil
}

func child(value any, key string) any {
	switch v := value.(type) {
	case map[string]any:
		return v[key]
	case []any:
		if i, err := strconv.Atoi(key); err == nil && i >= 0 && i < len(v) {
			return v[i]
		}
	}
	return nil
}
