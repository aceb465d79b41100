package ec2test

import (
	"encoding/hex"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/provisionr/provisionr/e2e/support/ec2test/model"
)

// Limits on the size of a request's body and on the number of recorded violations.
const (
	maxBody       = 1 << 20
	maxViolations = 1000
)

// Server is an in-memory fake of AWS. One http.Handler serves EC2, SSM, STS and Service Quotas. All methods may be called concurrently.
type Server struct {
	config Config
	models *model.Models

	mu           sync.Mutex
	rand         *rand.Rand
	hook         func(Call) Fault
	throttled    map[string]int
	denied       map[string]bool
	policy       []string
	expected     map[string]bool
	violations   []string
	calls        map[string]int
	bucketLevels map[string]bucketLevel
	keys         map[string]*credentials
	roles        map[string]bool
	parameters   map[string]string

	vpcs         []*vpc
	subnets      []*subnet
	types        []*instanceType
	images       []*image
	snapshots    []*snapshot
	failImages   bool
	keyPairs     map[string]string
	profiles     map[string]string
	instances    []*instance
	byID         map[string]*instance
	groups       []*group
	rules        []*rule
	volumes      []*volume
	associations map[string]association // by Elastic IP address
	volumeTokens map[string]*volumeToken
	interfaces   []*networkInterface
	spots        []*spotRequest
	tokens       map[string]*launch
	capacity     map[capacityKey]int
	ids          int
}

// New returns a server. It fails if it cannot load AWS's API model, against which requests and responses are validated.
func New(config Config) (*Server, error) {
	models, err := model.Load()
	if err != nil {
		return nil, err
	}
	config = config.withDefaults()
	s := &Server{
		config: config, models: models, rand: rand.New(rand.NewPCG(config.Seed, 0xec2)),
		throttled: map[string]int{}, denied: map[string]bool{}, expected: map[string]bool{}, calls: map[string]int{},
		bucketLevels: map[string]bucketLevel{}, parameters: map[string]string{},
		byID: map[string]*instance{}, tokens: map[string]*launch{}, volumeTokens: map[string]*volumeToken{},
		associations: map[string]association{}, capacity: map[capacityKey]int{},
		keyPairs: map[string]string{"ops": "key-0123456789abcdef0"},
		profiles: map[string]string{"machines": "AIPAEC2TEST0123456789"},
		roles:    map[string]bool{"arn:aws:iam::" + config.Account + ":role/provisionr": true},
	}
	s.keys = map[string]*credentials{config.AccessKeyID: {
		id: config.AccessKeyID, secret: config.SecretAccessKey, userID: "AIDAEC2TEST0123456789",
		arn: "arn:aws:iam::" + config.Account + ":user/ec2test",
	}}
	s.makeNetworks()
	s.makeCatalog()
	return s, nil
}

// call is a request being served.
type call struct {
	server          *Server
	service, action string
	params          map[string]any
	form            url.Values
	// json is the service's API model if the service uses the JSON protocol, and nil otherwise.
	json *model.Service
	// now is the time of the call. Reads see the state as it was at staleNow, which may be earlier, to simulate eventual consistency.
	now, staleNow time.Time
	caller        *credentials
	id            string
}

// httpResponse is the response to a call, with the injected faults that affect how it is sent.
type httpResponse struct {
	body           []byte
	contentType    string
	status         int
	requestID      string
	drop, truncate bool
	linger         time.Duration
}

// ServeHTTP answers one request.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxBody+1))
	if err != nil {
		return
	}
	a := s.serve(r, body)
	time.Sleep(a.linger)
	if a.drop {
		// The documented way to close the connection without an answer.
		panic(http.ErrAbortHandler)
	}
	header := w.Header()
	header.Set("Content-Type", a.contentType)
	header.Set("Content-Length", itoa(len(a.body)))
	header.Set("X-Amzn-Requestid", a.requestID)
	w.WriteHeader(a.status)
	if a.truncate {
		_, _ = w.Write(a.body[:len(a.body)/2])
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}
	_, _ = w.Write(a.body)
}

// serve parses, authenticates and executes a request, and applies any injected fault.
func (s *Server) serve(r *http.Request, body []byte) httpResponse {
	c := &call{server: s, now: time.Now()}
	apiErr := c.parse(r, body)

	s.mu.Lock()
	c.id = s.uuid()
	s.calls[c.action]++
	var fault Fault
	if s.hook != nil {
		fault = s.hook(Call{Action: c.action, Params: c.form, N: s.calls[c.action]})
	}
	if apiErr == nil {
		c.caller, apiErr = s.authenticate(r, body, c.service, c.now)
	}
	s.mu.Unlock()

	time.Sleep(fault.Delay)
	s.mu.Lock()
	defer s.mu.Unlock()
	c.now = time.Now()
	switch {
	case apiErr != nil:
		s.recordViolation(c, apiErr.code, apiErr.message)
		return c.errorResponse(apiErr)
	case !fault.Before.isZero():
		return c.injectedResponse(fault.Before)
	}
	result, apiErr := c.execute(body, fault)
	var a httpResponse
	if apiErr != nil {
		a = c.errorResponse(apiErr)
	} else {
		a = c.successResponse(result)
		a.truncate = fault.Truncate
	}
	if !fault.After.isZero() {
		a = c.injectedResponse(fault.After)
	}
	a.linger = fault.Linger
	return a
}

// parse finds out which service and action a request is for.
func (c *call) parse(r *http.Request, body []byte) *apiError {
	c.service, c.action = "ec2", "unknown"
	mediaType := r.Header.Get("Content-Type")
	if target := r.Header.Get("X-Amz-Target"); target != "" {
		prefix, action, _ := strings.Cut(target, ".")
		c.service, c.json = "ssm", c.server.models.SSM
		if quotas := c.server.models.Quotas; prefix == quotas.Metadata.TargetPrefix {
			c.service, c.json = "servicequotas", quotas
		}
		if prefix != c.json.Metadata.TargetPrefix || mediaType != "application/x-amz-json-1.1" {
			return newAPIError("UnknownOperationException", "The target or the content type is not that of SSM or Service Quotas")
		}
		c.action = action
	}
	switch {
	case r.Method != http.MethodPost:
		return newAPIError("InvalidAction", "Only POST is served")
	case r.URL.Path != "/" && r.URL.Path != "", r.URL.RawQuery != "":
		return newAPIError("MalformedQueryString", "The path is / and the parameters are in the body")
	case len(body) > maxBody:
		return newAPIError("InvalidParameterValue", "The request is too large")
	case c.json != nil:
		return nil
	case !strings.HasPrefix(mediaType, "application/x-www-form-urlencoded"):
		return newAPIError("InvalidQueryParameter", "The content type %q is not a form's", mediaType)
	}
	form, err := url.ParseQuery(string(body))
	if err != nil {
		return newAPIError("MalformedQueryString", "The query string contains a syntax error")
	}
	c.form = form
	if form.Get("Version") == c.server.models.STS.Metadata.APIVersion {
		c.service = "sts"
	}
	if len(form["Action"]) != 1 || len(form["Version"]) != 1 {
		return newAPIError("MissingAction", "The request must contain Action and Version once")
	}
	c.action = form.Get("Action")
	return nil
}

// execute checks the parameters and runs the action.
func (c *call) execute(body []byte, fault Fault) (any, *apiError) {
	s := c.server
	if s.denied[c.action] {
		return nil, newAPIError("UnauthorizedOperation", "You are not authorized to perform this operation.")
	}
	for _, name := range [...]string{c.action, ""} {
		if s.throttled[name] > 0 {
			s.throttled[name]--
			return nil, newAPIError("RequestLimitExceeded", "Request limit exceeded.")
		}
	}
	handler, apiErr := c.check(body)
	if apiErr != nil {
		return nil, apiErr
	}
	if apiErr := c.checkRequestRate(); apiErr != nil {
		return nil, apiErr
	}
	c.staleNow = c.now.Add(-fault.Stale)
	if lag := int64(s.config.Lag); lag > 0 {
		c.staleNow = c.staleNow.Add(-time.Duration(s.rand.Int64N(lag + 1)))
	}
	if fault.Empty {
		c.staleNow = time.Time{}.Add(1)
	}
	if dry, _ := c.params["DryRun"].(bool); dry {
		return nil, c.dryRun()
	}
	if apiErr := c.authorize(); apiErr != nil {
		return nil, apiErr
	}
	return handler(c)
}

// recordViolation records an invalid request or response, which fails a test that uses [Start].
func (s *Server) recordViolation(c *call, code, text string) {
	if s.expected[code] || len(s.violations) >= maxViolations {
		return
	}
	s.violations = append(s.violations, fmt.Sprintf("%s: %s: %s", c.action, code, text))
}

// uuid returns a new request ID.
func (s *Server) uuid() string {
	x := s.randomHex(32)
	return x[:8] + "-" + x[8:12] + "-4" + x[13:16] + "-a" + x[17:20] + "-" + x[20:]
}

// newID returns a new resource ID, such as i-0123456789abcdef0.
func (s *Server) newID(prefix string) string { return prefix + "-0" + s.randomHex(16) }

func (s *Server) randomHex(n int) string {
	b := make([]byte, (n+1)/2)
	for i := range b {
		b[i] = byte(s.rand.Uint32())
	}
	return hex.EncodeToString(b)[:n]
}
