package gce_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/gce"
)

// partialServer is an http.RoundTripper in front of the fake Compute Engine. It imitates a third-party server that implements only part
// of the API.
type partialServer struct {
	next http.RoundTripper
	// rejected matches the "METHOD /path" of the requests that are not forwarded. They get a response with status and body.
	rejected *regexp.Regexp
	status   int
	body     string
	// ignoredParams are the query parameters that are removed from requests.
	ignoredParams []string
	// omittedFields are the JSON fields that are removed from responses at any depth, by "METHOD /path" pattern.
	omittedFields map[*regexp.Regexp][]string
}

func (m *partialServer) RoundTrip(r *http.Request) (*http.Response, error) {
	methodAndPath := r.Method + " " + r.URL.Path
	if m.rejected != nil && m.rejected.MatchString(methodAndPath) {
		if r.Body != nil {
			_ = r.Body.Close()
		}
		return &http.Response{StatusCode: m.status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(m.body)), Request: r}, nil
	}
	r = r.Clone(r.Context())
	query := r.URL.Query()
	for _, name := range m.ignoredParams {
		query.Del(name)
	}
	r.URL.RawQuery = query.Encode()
	response, err := m.next.RoundTrip(r)
	if err != nil || response.StatusCode != http.StatusOK {
		return response, err
	}
	for path, fields := range m.omittedFields {
		if !path.MatchString(methodAndPath) {
			continue
		}
		text, err := io.ReadAll(response.Body)
		if err = errors.Join(err, response.Body.Close()); err != nil {
			return nil, err
		}
		var decoded any
		if err := json.Unmarshal(text, &decoded); err != nil {
			return nil, err
		}
		deleteFields(decoded, fields)
		if text, err = json.Marshal(decoded); err != nil {
			return nil, err
		}
		response.Body, response.ContentLength = io.NopCloser(bytes.NewReader(text)), int64(len(text))
		response.Header.Del("Content-Length")
	}
	return response, nil
}

func deleteFields(v any, fields []string) {
	switch v := v.(type) {
	case map[string]any:
		for _, name := range fields {
			delete(v, name)
		}
		for _, x := range v {
			deleteFields(x, fields)
		}
	case []any:
		for _, x := range v {
			deleteFields(x, fields)
		}
	}
}

// optionalMethods matches the API methods for which the provider has a fallback.
var optionalMethods = regexp.MustCompile(`/wait$|/aggregated/|^PATCH |/images/family/|^GET .*/diskTypes$`)

// TestOptionalMethodsMayBeMissing checks that the provider works without wait, aggregated lists and patch, however the server reports
// that they are missing. Each fallback must be logged once.
func TestOptionalMethodsMayBeMissing(t *testing.T) {
	for name, m := range map[string]*partialServer{
		"405": {status: http.StatusMethodNotAllowed},
		"404": {status: http.StatusNotFound, body: "404 page not found\n"},
		"501": {
			status: http.StatusNotImplemented,
			body:   `{"error": {"code": 501, "message": "not implemented", "errors": [{"reason": "notImplemented"}]}}`,
		},
		"404 with a JSON error": {
			status: http.StatusNotFound,
			body:   `{"error": {"code": 404, "message": "Not Found", "errors": [{"reason": "notFound"}]}}`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := gcetest.Start(t, gcetest.Config{})
			m.next, m.rejected = s.Client.Transport, regexp.MustCompile(`/wait$|/aggregated/|^PATCH `)
			var log bytes.Buffer
			p, err := gce.New(gce.Config{
				ClusterID: cluster, HTTP: &http.Client{Transport: m}, Logger: slog.New(slog.NewTextHandler(&log, nil)),
				Sweep: time.Nanosecond, Limiter: provider.NewLimiter(provider.Bucket{}, nil),
				Spec: &provisionrv1.GceProvider{
					Project: "test-project", Region: gcetest.Region, Unauthenticated: true, Compute: &provisionrv1.Endpoint{Url: s.URL},
				},
			})
			if err != nil {
				t.Fatal(err)
			}
			for n := range uint16(2) {
				rule := provider.FirewallRule{Protocol: "tcp", First: 22 + n, Last: 22 + n, Pool: "peer"}
				f := provider.Firewall{ClusterID: cluster, Pool: "web", Rules: []provider.FirewallRule{rule}}
				if err := p.EnsureFirewall(t.Context(), f); err != nil {
					t.Fatal(err)
				}
				if plan, err := p.PlanFirewall(t.Context(), f); err != nil || plan.Differs() {
					t.Errorf("plan after EnsureFirewall = %q, %v; want no changes", plan, err)
				}
			}
			made, err := p.Launch(t.Context(), requestFor(t, p, "m-0123456789abcdef", newWish()))
			if err != nil {
				t.Fatal(err)
			}
			if all := listAll(t, p); len(all) != 1 || all[0].ProviderID != made.ProviderID {
				t.Errorf("List = %v, want only %s", all, made.ProviderID)
			}
			if err := p.Terminate(t.Context(), made.MachineID, made.ProviderID); err != nil {
				t.Error(err)
			}
			if all := listAll(t, p); len(all) != 0 {
				t.Errorf("List after Terminate = %v, want nothing", all)
			}
			if n := strings.Count(log.String(), "level=WARN"); n != 4 { // waiting, patching, lists of instances and of disks
				t.Errorf("%d warnings, want 4:\n%s", n, log.String())
			}
		})
	}
}

// TestIgnoredFilters uses a server that ignores filters. The provider must neither list nor delete another cluster's machines, nor
// count another pool's machines as this pool's.
func TestIgnoredFilters(t *testing.T) {
	s := gcetest.Start(t, gcetest.Config{})
	unfiltered := &partialServer{next: s.Client.Transport, ignoredParams: []string{"filter"}}
	server := &gcetest.Server{URL: s.URL, Client: &http.Client{Transport: unfiltered}}
	p := newProvider(t, server, gce.Config{Sweep: time.Nanosecond})
	for name, labels := range map[string]map[string]string{
		"pv-other": labelsOf("c2", "m-other"), "pv-mine": labelsOf(cluster, "m-mine"),
	} {
		if err := s.AddInstance(zoneA, instanceOf(name, "zones/"+zoneA+"/machineTypes/e2-micro", labels)); err != nil {
			t.Fatal(err)
		}
	}
	s.AddDisk(zoneA, "pv-left-0", labelsOf("c2", "m-left"))
	if all := listAll(t, p); len(all) != 1 || all[0].MachineID != "m-mine" {
		t.Errorf("List = %v, want only m-mine", all)
	}
	for _, machine := range []string{"m-other", "m-left"} {
		if err := p.Terminate(t.Context(), machine, zoneA+"/pv-other"); err != nil {
			t.Error(err)
		}
	}
	if n := len(s.Instances()); n != 2 {
		t.Errorf("there are %d instances, want 2", n)
	}
	// m-mine belongs to pool "pt", so pool "web" still needs quota for both of its machines.
	s.SetQuota(gcetest.Region, "INSTANCES", s.Usage(gcetest.Region, "INSTANCES")+1)
	_, err := p.Resolve(t.Context(), newWish(func(w *provisionrv1.Wish) { w.Count = 2 }))
	if provider.KindOf(err) != provider.QuotaExceeded {
		t.Errorf("two machines in a quota of one: got %v, want QuotaExceeded", err)
	}
}

// TestErrorsRedactMetadata checks that errors omit metadata that the API quotes, because the user-data contains the machine's token.
func TestErrorsRedactMetadata(t *testing.T) {
	for _, message := range []string{
		`Invalid value for field 'resource.metadata.items[2]': '{ "key": "user-data", "value": "token: s3cret" }'. It is too large.`,
		`metadata entry user-data has the value 's3cret'`,
		`entries startup-script with 'http://me:s3cret@proxy' and user-data are too large`,
	} {
		s := gcetest.Start(t, gcetest.Config{})
		p := newProvider(t, s, gce.Config{})
		r := requestFor(t, p, "m-0123456789abcdef", newWish())
		refusing := &partialServer{rejected: regexp.MustCompile(`^POST `), status: http.StatusBadRequest, next: s.Client.Transport}
		body, err := json.Marshal(map[string]any{"error": map[string]any{"code": 400, "message": message}})
		if err != nil {
			t.Fatal(err)
		}
		refusing.body = string(body)
		p = newProvider(t, &gcetest.Server{URL: s.URL, Client: &http.Client{Transport: refusing}}, gce.Config{})
		_, err = p.Launch(t.Context(), r)
		if provider.KindOf(err) != provider.Invalid || strings.Contains(err.Error(), "s3cret") || !strings.Contains(err.Error(), "metadata") {
			t.Errorf("got %v, want an Invalid error that mentions metadata but not the secret", err)
		}
	}
}
