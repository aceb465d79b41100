package api

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"mime"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// readManifest prepares a REST request to plan or apply for the gateway, which reads only a JSON body. It converts a manifest
// in YAML, moves ?wait= into the body, and notes what decoding would lose.
func readManifest(r *http.Request) (*http.Request, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, errs.New(errs.Invalid, "cannot read the request: %w", err)
	}
	media, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	switch start := bytes.TrimSpace(body); {
	case strings.HasSuffix(media, "yaml"):
		body, err = manifestAsJSON(r.Context(), body)
	case len(start) > 0 && start[0] != '{':
		err = errs.New(errs.Invalid, "cannot read the request: it is not a JSON object").WithHint("send a manifest with Content-Type: application/yaml")
	default:
		r = r.WithContext(context.WithValue(r.Context(), emptySSHFromKey{}, emptySSHFrom(body)))
	}
	if query := r.URL.Query(); err == nil && query.Has("wait") && r.URL.Path == "/v1/apply" {
		body, err = withWait(body, query.Get("wait"))
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	return r, err
}

func manifestAsJSON(ctx context.Context, manifest []byte) ([]byte, error) {
	objects, err := spec.ParseAll([]spec.Source{{Name: "body", Data: manifest}}, spec.Options{Done: ctx.Done()})
	if err != nil {
		return nil, err
	}
	return protojson.Marshal(&provisionrv1.PlanRequest{Objects: objects})
}

func withWait(body []byte, text string) ([]byte, error) {
	wait, err := time.ParseDuration(text)
	if err != nil {
		return nil, errs.New(errs.Invalid, "cannot use wait: it is not a duration").WithHint("write 90s or 10m, for example")
	}
	req := &provisionrv1.ApplyRequest{}
	if err := protojson.Unmarshal(body, req); err != nil {
		return nil, errs.New(errs.Invalid, "cannot read the request: %w", err)
	}
	req.Wait = durationpb.New(wait)
	return protojson.Marshal(req)
}

type emptySSHFromKey struct{}

// emptySSHFrom returns the pools for which a JSON request spells out an empty sshFrom. Manifests refuse that, because it reads
// as "nobody" and means "anybody". JSON cannot: protobuf encoders write [] for a list that their user never set.
func emptySSHFrom(body []byte) (pools []string) {
	var request struct {
		Objects []struct {
			Pool struct {
				Metadata struct{ Name string }
				Spec     struct{ Firewall map[string]any }
			}
		}
	}
	_ = json.Unmarshal(body, &request) // The gateway reports bad JSON.
	for _, o := range request.Objects {
		for _, spelling := range []string{"sshFrom", "ssh_from"} {
			if from, given := o.Pool.Spec.Firewall[spelling].([]any); given && len(from) == 0 {
				pools = append(pools, o.Pool.Metadata.Name)
			}
		}
	}
	return pools
}

func warnOfEmptySSHFrom(ctx context.Context, changes []*provisionrv1.Change) {
	pools, _ := ctx.Value(emptySSHFromKey{}).([]string)
	for _, c := range changes {
		if c.Kind == "Pool" && slices.Contains(pools, c.Name) {
			c.Warnings = append(c.Warnings, "spec.firewall.sshFrom is an empty list, which opens ssh to everybody; to allow nobody, list an unused address such as 192.0.2.1")
		}
	}
}
