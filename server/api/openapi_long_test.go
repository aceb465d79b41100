//go:build machine

package api

//test:run long

import (
	"context"
	"crypto/tls"
	"flag"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/audit"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/access/signin"
	"github.com/provisionr/provisionr/server/api/call"
	"github.com/provisionr/provisionr/server/state"
)

var schemathesisFlags = flag.String("schemathesis", "--max-examples 20 --generation-deterministic", "flags for `schemathesis run`")

// sandbox serves the real API and state machine to fuzzers and generated clients. It has no control loop and no workflow engine, and
// its providers and agents are fakes, so no request can start a machine, run a command or open a connection.
type sandbox struct {
	*cluster
	tools, dir, address string
	handler             http.Handler
	// conditional lets the headers of conditional writes through. By default they are removed, because the fuzzer's random values would
	// make most requests fail before they reach a handler.
	conditional bool
	// caller is the admin in whose name requests are made.
	caller struct {
		sync.Mutex
		user   *provisionrv1.User
		secret string
	}
}

// sandboxToken is a placeholder that ServeHTTP replaces with a real admin token.
const sandboxToken = "sandbox"

// sandboxObjects have the names that the OpenAPI document uses in its examples.
const sandboxObjects = `
{apiVersion: provisionr/v1, kind: Vpn, metadata: {name: office}, spec: {cidr: 10.99.0.0/24}}
---
{apiVersion: provisionr/v1, kind: VpnPeer, metadata: {name: ann}, spec: {vpn: office, publicKey: AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=}}
---
{apiVersion: provisionr/v1, kind: User, metadata: {name: ann}, spec: {role: viewer}}
---
{apiVersion: provisionr/v1, kind: Workflow, metadata: {name: restart}, spec: {steps: [{name: ask, approve: {message: go on}}]}}
`

func newSandbox(t *testing.T) *sandbox {
	install := exec.CommandContext(t.Context(), "../../tools/python-tools", "openapi-tools")
	install.Stderr = os.Stderr
	tools, err := install.Output()
	s := &sandbox{cluster: newCluster(t), tools: strings.TrimSpace(string(tools)), dir: t.TempDir()}
	s.must(err)
	s.must(os.CopyFS(s.dir, os.DirFS("testdata")))
	s.clouds.byName = map[string]*fakeCloud{"trial": {}}
	s.agents = fakeAgents{
		exec:   func(context.Context, string, func(*provisionrv1.ExecResponse) error) error { return nil },
		verify: func(context.Context, string) error { return nil },
		ask: func(context.Context, string, *agentv1.Ask) (*agentv1.Answer, error) {
			return nil, errs.New(errs.Conflict, "this agent is a fake")
		},
	}
	trail := audit.New(t.TempDir(), "a", 1, s.config.Logger)
	t.Cleanup(func() { trail.Close() })
	trail.Append(&provisionrv1.AuditRecord{Method: "Apply"})
	s.config.AuditTrail, s.config.LogLevel = trail, new(slog.LevelVar)
	s.config.SignInLink = signin.New(signin.Config{Door: s.config.Door, Log: s.cluster, State: s.store.Read}).CreateLink
	api, err := New(s.config)
	s.must(err)
	s.handler = api.handler
	s.populate()
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.address = server.URL
	return s
}

func (s *sandbox) populate() {
	objects, err := spec.Parse("sandbox", []byte(sandboxObjects))
	s.must(err)
	for _, o := range append(objects, pool("web", 1), pool("web", 2)) {
		s.commit(o)
	}
	s.addRunningMachine("web", 1)
	s.addRunningMachine("web", 2)
	ssh, err := s.authority.EnsureSSHAuthority()
	s.must(err)
	_, err = s.Do(s.t.Context(), nil, newID(), ssh)
	s.must(err)
	_, err = provisionrv1.NewWorkflowServiceClient(s.dialAs(admin)).RunWorkflow(s.t.Context(), &provisionrv1.RunWorkflowRequest{Name: "restart"})
	s.must(err)
}

// adminToken returns the secret of an admin's token. It replaces the admin if a request has changed or deleted it. An admin for each
// request would be too slow, because each deletion scans the SSH revocations of all earlier ones.
func (s *sandbox) adminToken() string {
	c := &s.caller
	c.Lock()
	defer c.Unlock()
	name := c.user.GetMetadata().GetName()
	if now := s.store.Read(); now.User(name) != c.user || now.Token(name) == nil {
		name = "u-" + newID()
		secret, sum := auth.NewToken(name)
		s.putUser(name, admin)
		s.commit(state.ObjectOf(&provisionrv1.Token{
			Metadata: &provisionrv1.Metadata{Name: name}, User: name, Role: admin, SecretSha256: sum, Expires: timestamppb.New(time.Now().Add(time.Hour)),
		}))
		c.user, c.secret = s.store.Read().User(name), secret
	}
	return c.secret
}

func (s *sandbox) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Authorization") == "Bearer "+sandboxToken {
		r.Header.Set("Authorization", "Bearer "+s.adminToken())
	}
	if !s.conditional {
		r.Header.Del(call.IfMatch)
		r.Header.Del(call.IfNoneMatch)
		r.Header.Del(call.IdempotencyKey)
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	if strings.HasSuffix(r.URL.Path, "watch") {
		r.Header.Set("Accept", "text/event-stream")
		w = endAtFlush{w, cancel}
	}
	r.TLS = &tls.ConnectionState{}
	s.handler.ServeHTTP(w, r.WithContext(ctx))
}

// endAtFlush ends a stream once it has begun.
type endAtFlush struct {
	http.ResponseWriter
	end func()
}

func (w endAtFlush) Flush() { w.end() }

func (s *sandbox) run(command string) {
	s.t.Helper()
	words := strings.Fields(command)
	cmd := exec.CommandContext(s.t.Context(), filepath.Join(s.tools, words[0]), words[1:]...)
	cmd.Dir, cmd.Env = s.dir, []string{"PATH=" + s.tools, "API_URL=" + s.address, "API_TOKEN=" + sandboxToken}
	out, err := cmd.CombinedOutput()
	s.t.Logf("$ %s\n%s", command, out)
	s.must(err)
}

func TestOpenAPIDescribesWhatTheServerDoes(t *testing.T) {
	// Each group of operations gets its own sandbox, so that it cannot delete objects that another group needs.
	for name, selection := range map[string]string{
		"reads":      "--include-method GET",
		"writes":     "--include-method-regex POST|PUT --exclude-tag Manifest",
		"deletions":  "--include-method DELETE",
		"conditions": "--exclude-method GET --exclude-tag Manifest",
		"manifests":  "--include-tag Manifest",
		"sequences":  "--exclude-tag Manifest --phases stateful",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSandbox(t)
			s.conditional = name == "conditions"
			s.run("schemathesis run " + s.address + "/openapi.yaml --suppress-health-check all --phases examples,coverage,fuzzing " + selection + " " + *schemathesisFlags)
		})
	}
}

func TestOpenAPIIsEnoughForAPythonClient(t *testing.T) {
	s := newSandbox(t)
	s.conditional = true
	_, document := s.request(s.httpClient(nil), http.MethodGet, "/openapi.yaml", "")
	s.must(os.WriteFile(filepath.Join(s.dir, "openapi.yaml"), document, 0o600))
	s.run("openapi-spec-validator openapi.yaml")
	s.run("ruff check use_client.py")
	s.run("openapi-python-client generate --path openapi.yaml --meta none")
	s.run("python use_client.py")
}
