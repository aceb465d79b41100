package host

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

// The trace and span IDs that the tests send as the client's. They are the example values of the W3C Trace Context specification.
const clientTrace, clientSpan = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"

// collectSpans runs an OTLP/HTTP receiver that passes on the spans of the client's trace.
func collectSpans(t *testing.T) (url string, spans <-chan *otlp.Span) {
	out := make(chan *otlp.Span, 1000)
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var data otlp.TracesData
		if body, _ := io.ReadAll(r.Body); r.URL.Path != "/v1/traces" || proto.Unmarshal(body, &data) != nil {
			return
		}
		for _, resource := range data.ResourceSpans {
			for _, span := range resource.ScopeSpans[0].Spans {
				if hex.EncodeToString(span.TraceId) == clientTrace {
					out <- span
				}
			}
		}
	}))
	t.Cleanup(collector.Close)
	return collector.URL, out
}

// transport trusts the cluster's CA.
func (s *site) transport() *http.Transport {
	s.Helper()
	roots := x509.NewCertPool()
	if ca, err := os.ReadFile(s.path("s1/admin/ca.pem")); !roots.AppendCertsFromPEM(ca) {
		s.Fatal("cannot read the CA", err)
	}
	return &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
}

// postTraced makes a REST call as the administrator, within the client's trace. It must be answered with the status.
func (s *site) postTraced(server, path, body string, status int) {
	s.Helper()
	token := s.runWithStdin("", "token", "create", "", "--role", "operator")
	s.eventuallyPrints("get tokens --server "+s.api(server), "operator") // Waits until that server has the token.
	req, err := http.NewRequestWithContext(s.Context(), http.MethodPost, "https://"+s.api(server)+path, strings.NewReader(body))
	if err != nil {
		s.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(token))
	req.Header.Set("Traceparent", "00-"+clientTrace+"-"+clientSpan+"-01")
	resp, err := s.transport().RoundTrip(req)
	if err != nil || resp.StatusCode != status {
		s.Fatal(resp, err)
	}
	resp.Body.Close()
}

// One OpenTelemetry trace must cover a request from the API through the Raft commit and the provider to the agent. The request goes to
// a server that is not the leader, so the trace context can reach the leader only through the Raft log.
func TestTraceFollowsAChangeToTheMachine(t *testing.T) {
	t.Parallel()
	url, spans := collectSpans(t)
	s := newSite(t)
	s.addServer("s1", "--otlp-endpoint", url)
	defer s.shutDown("s1")
	s.addServer("s2", "--otlp-endpoint", url, "--non-voting")
	s.runWithStdin(twoTeams, "apply", "--yes", "-f", "-")
	s.postTraced("s2", "/v1/pools/web:scale", `{"size": 1}`, http.StatusOK)
	s.eventuallyPrints("get machines", `web-1 .*ready`)
	s.postTraced("s2", "/v1/pools/web:verify", `{}`, http.StatusOK)

	const scale, verify = "provisionr.v1.PoolService/ScalePool", "provisionr.v1.PoolService/VerifyPool"
	// parents maps each expected span to the name of its parent.
	parents := map[string]string{
		scale: "client", "raft.commit": scale, "provider.launch": "raft.commit", "agent.prove": "raft.commit", verify: "client", "agent.verify": verify,
	}
	got, names := map[string]*otlp.Span{}, map[string]string{clientSpan: "client"}
	for deadline := time.After(2 * time.Minute); len(got) < len(parents); {
		select {
		case span := <-spans:
			if names[hex.EncodeToString(span.SpanId)] = span.Name; parents[span.Name] != "" {
				got[span.Name] = span
			}
		case <-deadline:
			t.Fatalf("received the spans %v, want all of %v", names, parents)
		}
	}
	for name, span := range got {
		if parent := names[hex.EncodeToString(span.ParentSpanId)]; parent != parents[name] {
			t.Errorf("the parent of %s is %q, want %q", name, parent, parents[name])
		}
	}
	if index := got["raft.commit"].Attributes[0]; index.Key != "provisionr.log.index" || index.Value.GetIntValue() == 0 {
		t.Errorf("the commit has the attribute %v, want a nonzero provisionr.log.index", index)
	}
}
