//go:build machine

package host

//test:run long

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	common "go.opentelemetry.io/proto/otlp/common/v1"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/e2e/support/porttest"
)

const (
	// secretMarker is part of every secret in these tests, so that a leak is easy to detect.
	secretMarker = "hunter2"
	scaleSpan    = "provisionr.v1.PoolService/ScalePool"
	outage       = "cannot export traces"
)

// collectorConfig takes the receiver's address, its further settings, and the URL to pass spans on to.
const collectorConfig = `
extensions: {bearertokenauth: {token: ` + secretMarker + `}}
receivers: {otlp: {protocols: {http: {endpoint: %q, %s}}}}
exporters: {otlp_http: {endpoint: %q, compression: none}}
service: {extensions: [bearertokenauth], pipelines: {traces: {receivers: [otlp], exporters: [otlp_http]}}}
`

// traced is a test cluster whose server s1 exports spans to a real OpenTelemetry Collector.
type traced struct {
	*site
	program, address string
	// batches gets what the collector has accepted.
	batches chan *otlp.ResourceSpans
}

// TestCollector follows docs/how-to/servers/monitoring.md with a real OpenTelemetry Collector.
// Safeguard: Spans have no request contents or error messages, and a malformed header for the collector is not logged.
func TestCollector(t *testing.T) {
	program := filepath.Join(t.TempDir(), "collector")
	build := exec.CommandContext(t.Context(), "go", "build", "-C", "../../../../tools/collector", "-o", program)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("cannot build the collector: %v\n%s", err, out)
	}
	run := func(name string, test func(*traced)) {
		t.Run(name, func(t *testing.T) {
			test(&traced{newSite(t), program, "127.0.0.1:" + port(porttest.Reserve(t)), make(chan *otlp.ResourceSpans, 1000)})
		})
	}
	run("spans", (*traced).testSpans)
	run("settings", (*traced).testSettings)
	run("sampler", (*traced).testSampler)
	run("outage", (*traced).testOutage)
	run("silence", (*traced).testSilence)
	run("malformed header", (*traced).testMalformedHeader)
}

func (s *traced) testSpans() {
	s.startCollector("")
	s.startServer("http://" + s.address)
	s.runWithStdin(secretMarker, "secret", "set", "password", "-")
	s.scale("web", http.StatusOK)
	resource, span := s.awaitSpan(scaleSpan)
	s.has(resource, "service.name", "provisionr")
	s.has(resource, "service.instance.id", "s1")
	s.has(span.Attributes, "user.name", "admin")
	if hex.EncodeToString(span.TraceId) != clientTrace || hex.EncodeToString(span.ParentSpanId) != clientSpan {
		s.Errorf("got %v, want a child of the client's span", span)
	}
	if span.Kind != otlp.Span_SPAN_KIND_SERVER || span.Status.GetCode() != otlp.Status_STATUS_CODE_UNSET {
		s.Errorf("got %v, want a server's span without an error", span)
	}
	s.scale(secretMarker, http.StatusNotFound)
	if _, span := s.awaitSpan(scaleSpan); span.Status.GetCode() != otlp.Status_STATUS_CODE_ERROR || span.Status.GetMessage() == "" {
		s.Errorf("got the status %v, want the kind of error", span.Status)
	}
}

func (s *traced) testSettings() {
	s.expect(``, "openssl req -x509 -newkey ed25519 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem")
	s.startCollector(`traces_url_path: /otlp/spans, auth: {authenticator: bearertokenauth},
  tls: {cert_file: cert.pem, key_file: key.pem, client_ca_file: cert.pem}`)
	s.startServer("https://"+s.address+"/otlp/spans",
		"OTEL_EXPORTER_OTLP_HEADERS=Authorization=Bearer%20"+secretMarker, "OTEL_EXPORTER_OTLP_CERTIFICATE=cert.pem",
		"OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE=cert.pem", "OTEL_EXPORTER_OTLP_CLIENT_KEY=key.pem",
		"OTEL_EXPORTER_OTLP_PROTOCOL=http/json", "OTEL_EXPORTER_OTLP_COMPRESSION=gzip",
		"OTEL_SERVICE_NAME=fleet", "OTEL_RESOURCE_ATTRIBUTES=deployment.environment.name=prod")
	s.scale("web", http.StatusOK)
	resource, _ := s.awaitSpan(scaleSpan)
	s.has(resource, "service.name", "fleet")
	s.has(resource, "deployment.environment.name", "prod")
}

// This sampler drops all calls without a parent span. Only the scale request has one, so every exported span must be in its trace.
func (s *traced) testSampler() {
	s.startCollector("")
	s.startServer("http://"+s.address, "OTEL_TRACES_SAMPLER=parentbased_always_off")
	s.scale("web", http.StatusOK)
	for _, span := range s.nextBatch().ScopeSpans[0].Spans {
		if hex.EncodeToString(span.TraceId) != clientTrace {
			s.Errorf("%s was sampled", span.Name)
		}
	}
}

// While the collector is down, the server logs one warning however many calls it serves. It resumes exporting when the collector is
// back.
func (s *traced) testOutage() {
	s.startServer("http://" + s.address)
	s.logs(outage)
	for range 10 {
		s.runWithStdin("", "get", "pools")
	}
	s.startCollector("")
	s.scale("web", http.StatusOK)
	s.awaitSpan(scaleSpan)
	if log := s.logs("traces are exported again"); strings.Count(log, outage) != 1 {
		s.Errorf("want one warning:\n%s", log)
	}
}

// A collector that accepts connections but never responds must not block API calls or the server's exit.
func (s *traced) testSilence() {
	listener, err := net.Listen("tcp", s.address)
	s.must(err)
	defer listener.Close()
	start := time.Now()
	s.startServer("http://"+s.address, "OTEL_EXPORTER_OTLP_TIMEOUT=600000", "OTEL_BSP_EXPORT_TIMEOUT=600000", "OTEL_BSP_MAX_QUEUE_SIZE=2")
	for range 10 {
		s.runWithStdin("", "get", "pools")
	}
	s.shutDown("s1")
	if took := time.Since(start); took > 5*time.Minute {
		s.Errorf("the calls and the exit took %s", took)
	}
}

func (s *traced) testMalformedHeader() {
	s.startCollector("auth: {authenticator: bearertokenauth}")
	s.startServer("http://"+s.address, "OTEL_EXPORTER_OTLP_HEADERS=Authorization: Bearer "+secretMarker)
	s.logs("parse headers")
	if log := s.logs(outage + ".*401"); strings.Contains(log, secretMarker) {
		s.Error("the log shows the header")
	}
}

func (s *traced) startCollector(settings string) {
	backend := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var data otlp.TracesData
		body, _ := io.ReadAll(r.Body)
		if bytes.Contains(body, []byte(secretMarker)) || bytes.Contains(body, []byte("pvr_")) {
			s.Error("a span has a secret")
		}
		_ = proto.Unmarshal(body, &data) // Fails only if the collector stops while it sends.
		for _, batch := range data.ResourceSpans {
			s.batches <- batch
		}
	}))
	s.Cleanup(backend.Close)
	s.write("collector.yaml", fmt.Appendf(nil, collectorConfig, s.address, settings, backend.URL))
	cmd := exec.CommandContext(s.Context(), s.program, "--config", "collector.yaml")
	cmd.Dir = s.dir
	s.background(cmd, func() bool {
		conn, err := net.Dial("tcp", s.address)
		return err == nil && conn.Close() == nil
	})
}

func (s *traced) startServer(endpoint string, env ...string) {
	s.env = append(append(s.env, "OTEL_BSP_SCHEDULE_DELAY=10"), env...)
	s.startNew("provisionr server --bootstrap --name s1 --advertise 127.0.0.1 2>s1.log", "s1", "--otlp-endpoint", endpoint)
	s.runWithStdin(twoTeams, "apply", "--yes", "-f", "-")
}

func (s *traced) scale(pool string, status int) {
	s.Helper()
	s.postTraced("s1", "/v1/pools/"+pool+":scale", `{"size": 0}`, status)
}

// logs waits until the server's log matches a pattern, and returns all of it.
func (s *traced) logs(pattern string) string {
	s.Helper()
	s.eventually(pattern, "cat s1.log")
	log, err := os.ReadFile(s.path("s1.log"))
	s.must(err)
	return string(log)
}

func (s *traced) nextBatch() *otlp.ResourceSpans {
	s.Helper()
	select {
	case batch := <-s.batches:
		return batch
	case <-time.After(time.Minute):
		s.Fatalf("no spans arrive:\n%s", s.logs(``))
		return nil
	}
}

// awaitSpan returns the next span of a name, and the attributes of its resource.
func (s *traced) awaitSpan(name string) ([]*common.KeyValue, *otlp.Span) {
	s.Helper()
	for {
		batch := s.nextBatch()
		for _, span := range batch.ScopeSpans[0].Spans {
			if span.Name == name {
				return batch.Resource.Attributes, span
			}
		}
	}
}

func (s *traced) has(attributes []*common.KeyValue, key, want string) {
	s.Helper()
	for _, a := range attributes {
		if a.Key == key && a.Value.GetStringValue() == want {
			return
		}
	}
	s.Errorf("got %v, want %s=%s", attributes, key, want)
}
