package api

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
)

// restCaller calls a cluster's REST API as its admin.
type restCaller struct {
	*cluster
	client *http.Client
}

func newRESTCaller(t *testing.T) restCaller {
	c := newCluster(t)
	return restCaller{c, c.httpClient(c.cert(pki.User, "admin"))}
}

// open sends "METHOD PATH [BODY]" with headers written as "Name: value".
func (c restCaller) open(call string, headers ...string) *http.Response {
	c.t.Helper()
	words := append(strings.SplitN(call, " ", 3), "")
	r, err := http.NewRequestWithContext(c.t.Context(), words[0], c.url+words[1], strings.NewReader(words[2]))
	c.must(err)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	resp, err := c.client.Do(r)
	c.must(err)
	c.t.Cleanup(func() { resp.Body.Close() })
	return resp
}

// expect sends a request like open, fails the test unless the response has the given status, and returns its body.
func (c restCaller) expect(status int, call string, headers ...string) []byte {
	c.t.Helper()
	resp := c.open(call, headers...)
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != status {
		c.t.Fatalf("%s %q: got %d %s, %v; want %d", call, headers, resp.StatusCode, body, err, status)
	}
	return body
}

func poolIn(name, env string, size uint32) *provisionrv1.Object {
	o := pool(name, size)
	o.GetPool().Metadata.Labels = map[string]string{"env": env}
	return o
}

const (
	asYAML  = "Content-Type: application/yaml"
	webYAML = "{apiVersion: provisionr/v1, kind: Pool, metadata: {name: web}, spec: {os: {distribution: debian, release: '12'}, %s}}"
)

func TestListIsSelectedSortedAndPaged(t *testing.T) {
	c := newRESTCaller(t)
	for i, env := range []string{"prod", "test", "prod", "prod", "prod"} {
		c.commit(poolIn(fmt.Sprint("p", i), env, uint32(i)))
	}
	var pages []string
	const query = "labelSelector=env=prod&fieldSelector=spec.size!=3&orderBy=spec.size+desc&pageSize=2"
	for page := (&provisionrv1.ListPoolsResponse{}); pages == nil || page.NextPageToken != nil; {
		c.decode(c.expect(200, "GET /v1/pools?"+query+"&pageToken="+page.GetNextPageToken()), page)
		names := ""
		for _, p := range page.Pools {
			names += p.Metadata.Name
		}
		pages = append(pages, names)
	}
	if want := []string{"p4p2", "p0"}; !slices.Equal(pages, want) {
		t.Errorf("got pages %q, want %q", pages, want)
	}
}

func TestEventsAreSelectedBeforeTheLimit(t *testing.T) {
	c := newRESTCaller(t)
	c.commit(pool("web", 1))
	c.commit(pool("web", 2))
	var list provisionrv1.ListEventsResponse
	if c.decode(c.expect(200, "GET /v1/events?limit=1&fieldSelector=reason=PoolCreated"), &list); len(list.Events) != 1 {
		t.Errorf("events = %v, want the one PoolCreated event", list.Events)
	}
}

// Safeguard: With If-Match, a write fails if the object has changed.
func TestIfMatch(t *testing.T) {
	c := newRESTCaller(t)
	apply := "POST /v1/apply " + fmt.Sprintf(webYAML, "size: 1")
	c.expect(412, apply, asYAML, "If-Match: *")
	c.expect(200, apply, asYAML, "If-None-Match: *")
	c.expect(412, apply, asYAML, "If-None-Match: *")
	tag := c.open("GET /v1/pools/web").Header.Get("ETag")
	c.expect(412, "DELETE /v1/pools/web", "If-Match: W/"+tag)
	c.expect(200, `POST /v1/pools/web:scale {"size": 2}`, `If-Match: "9.9.9", `+tag)
	c.expect(412, `POST /v1/pools/web:scale {"size": 3}`, "If-Match: "+tag)
	c.expect(412, apply, asYAML, "If-Match: "+tag)
	c.expect(412, "DELETE /v1/pools/web", "If-Match: "+tag)
	if p := c.store.Read().Pool("web"); p.Spec.Size != 2 || p.Metadata.Deleted != nil {
		t.Errorf("a refused write changed the pool: %v", p)
	}
}

// Safeguard: A route that cannot honor If-Match or Idempotency-Key refuses them.
func TestConditionsThatCannotBeKeptAreRefused(t *testing.T) {
	c := newRESTCaller(t)
	c.expect(400, "POST /v1/rollouts:pause {}", "If-Match: *")
	c.expect(400, "DELETE /v1/disks/local/d-1", "If-Match: *")
	c.expect(400, "POST /v1/tokens {}", "Idempotency-Key: k")
	c.expect(400, `POST /v1/machines:exec {"selector": "all", "command": ["true"]}`, "Idempotency-Key: k")
	c.expect(200, "GET /v1/tokens", "Idempotency-Key: k", `If-None-Match: "1.1.1"`)
}

// Safeguard: With an Idempotency-Key, a repeated request changes nothing.
func TestIdempotencyKey(t *testing.T) {
	for _, write := range []string{`POST /v1/pools/web:scale {"size": %d}`, "POST /v1/apply " + fmt.Sprintf(webYAML, "size: %d")} {
		c := newRESTCaller(t)
		c.commit(pool("web", 1))
		c.expect(200, fmt.Sprintf(write, 2), asYAML, "Idempotency-Key: k")
		c.commit(pool("web", 5))
		c.expect(200, fmt.Sprintf(write, 2), asYAML, `Idempotency-Key: "k"`)
		c.expect(409, fmt.Sprintf(write, 3), asYAML, "Idempotency-Key: k")
		if size := c.store.Read().Pool("web").Spec.Size; size != 5 {
			t.Errorf("%s: a repeated key changed the size to %d", write, size)
		}
	}
}

func TestErrorsAreProblemDetails(t *testing.T) {
	c := newRESTCaller(t)
	const message = `cannot find pool "web"`
	want := auth.Body{Type: "/docs#problem-not_found", Title: "Not Found", Status: 404, Detail: message, Kind: errs.NotFound}
	if got := c.errorBody(c.expect(404, "GET /v1/pools/web")); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	for accept, want := range map[string]string{"*/*": auth.ProblemJSON, "application/json": "application/json"} {
		if got := c.open("GET /v1/pools/web", "Accept: "+accept).Header.Get("Content-Type"); got != want {
			t.Errorf("Accept %s: got %s, want %s", accept, got, want)
		}
	}
	c.expect(400, "DELETE /v1/pools/%ff")
}

func TestWrongMethodNamesTheRightOnes(t *testing.T) {
	c := newRESTCaller(t)
	for request, want := range map[string]string{"POST /v1/pools": "GET", "PUT /v1/pools/web": "GET, DELETE", "GET /v1/apply": "POST"} {
		if resp := c.open(request); resp.StatusCode != 405 || resp.Header.Get("Allow") != want {
			t.Errorf("%s: got %d with Allow: %s, want 405 with %s", request, resp.StatusCode, resp.Header.Get("Allow"), want)
		}
	}
}

// Safeguard: Writing one DNS record leaves the zone's other records as they are.
func TestOneRecordLeavesTheOthers(t *testing.T) {
	c := newRESTCaller(t)
	c.commit(pool("web", 1))
	const put = "PUT /v1/zones/default/records/"
	c.expect(200, put+`a {"addresses": ["192.0.2.1"]}`)
	c.expect(200, put+`b {"addresses": ["192.0.2.2"]}`, "If-None-Match: *")
	c.expect(412, put+`b {"addresses": ["192.0.2.9"]}`, "If-None-Match: *")
	c.expect(200, put+`b.provisionr.internal {"cname": "web"}`)
	c.expect(400, put+`b {"cname": "web", "addresses": ["192.0.2.9"]}`)
	c.expect(409, put+`web-1 {"addresses": ["192.0.2.9"]}`)
	c.expect(200, "DELETE /v1/zones/default/records/a")
	c.expect(404, "DELETE /v1/zones/default/records/a")
	var zone provisionrv1.Zone
	c.decode(c.expect(200, "GET /v1/zones/default"), &zone)
	if r := zone.Spec.Records; len(r) != 1 || r[0].Name != "b" || r[0].Cname != "web" || r[0].Addresses != nil {
		t.Errorf("records = %v, want only b, as a CNAME for web", r)
	}
}

func TestApplyWaitTimeoutReportsProgress(t *testing.T) {
	c := newRESTCaller(t)
	problem := c.errorBody(c.expect(504, "POST /v1/apply?wait=1ms "+fmt.Sprintf(webYAML, "size: 1"), asYAML))
	if !strings.Contains(problem.Detail, "0 of 1 machines are ready") || c.store.Read().Pool("web") == nil {
		t.Errorf("got %+v, want the number of ready machines, and the pool to exist", problem)
	}
}
