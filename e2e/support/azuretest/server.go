package azuretest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/runtime"
	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9"
	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12"
	"golang.org/x/time/rate"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// The subscription, resource group, region and virtual network that every Server starts with.
const (
	Subscription = "11111111-2222-3333-4444-555555555555"
	Group        = "provisionr"
	Region       = "westeurope"
	// Network has the range 10.60.0.0/16, and one private subnet for machines.
	Network = "main"
)

const (
	groupID  = "/subscriptions/" + Subscription + "/resourceGroups/" + Group
	pageSize = 250
)

// Config configures a Server.
type Config struct {
	// Actions lists the permissions of the client's role, in which * is a wildcard. By default everything is permitted.
	Actions []string
	// Token is the only valid bearer token. Requests without a token are accepted too.
	Token string
	// Takes is how long an asynchronous operation takes. Lag is how long a new resource is missing from lists. Both default to zero.
	Takes, Lag time.Duration
	// Boots is set if the test boots a real guest for each VM. A VM is then provisioned only when its guest reports that it is ready.
	Boots bool
}

// Server is an in-memory fake of Azure Resource Manager. It is safe for concurrent use.
type Server struct {
	mu     sync.Mutex
	config Config

	vms               table[VM]
	disks             table[armcompute.Disk]
	managedImages     table[managedImage]
	interfaces        table[armnetwork.Interface]
	addresses         table[armnetwork.PublicIPAddress]
	securityGroups    table[armnetwork.SecurityGroup]
	appSecurityGroups table[armnetwork.ApplicationSecurityGroup]
	networks          table[armnetwork.VirtualNetwork]
	balancers         table[Balancer]

	// readOnly contains the resources that clients can only read, keyed by lower-case ID.
	readOnly map[string]any
	// reserved maps a network interface's name to the VM that it is reserved for, and until when.
	reserved map[string]reservation
	// operations is sorted by end time. Those in operations[:finished] have ended.
	operations []*operation
	finished   int
	buckets    map[string]*rate.Limiter
	quotas     map[string]int64
	// capacity is the maximum number of VMs, or negative for no limit. soldOut has a key for each zone without capacity: the value is
	// true if the zone rejects requests immediately, and false if they fail later.
	capacity      int
	soldOut       map[string]bool
	termsAccepted bool
	serial        int
	allocations   map[string]int
	violations    []string
}

// New returns a server.
func New(c Config) *Server {
	if c.Actions == nil {
		c.Actions = []string{"*"}
	}
	s := &Server{
		config: c, readOnly: map[string]any{}, reserved: map[string]reservation{}, buckets: map[string]*rate.Limiter{},
		quotas: map[string]int64{}, capacity: -1, soldOut: map[string]bool{}, allocations: map[string]int{},
	}
	s.networks.put(Network, newNetwork(Network, 60), time.Time{})
	return s
}

// Spec returns the settings of a provider that connects to the fake at url, without credentials.
func Spec(url string) *provisionrv1.AzureProvider {
	return &provisionrv1.AzureProvider{
		Subscription: Subscription, ResourceGroup: Group, Region: Region, Management: &provisionrv1.Endpoint{Url: url}, Unauthenticated: true,
	}
}

// lock locks s.mu and finishes the operations that are due. It returns the unlock function, for use as `defer s.lock()()`.
func (s *Server) lock() func() {
	s.mu.Lock()
	for ; s.finished < len(s.operations) && !s.operations[s.finished].end.After(time.Now()); s.finished++ {
		o := s.operations[s.finished]
		o.err, o.finish = o.finish(), nil
	}
	return s.mu.Unlock
}

// apiError is an error response in Azure's format.
type apiError struct {
	status  int
	Code    string `json:"code"`
	Message string `json:"message"`
}

func (r *apiError) Error() string { return r.Code + ": " + r.Message }

func newAPIError(status int, code, format string, args ...any) *apiError {
	return &apiError{status, code, fmt.Sprintf(format, args...)}
}

// Throttled writes the response that Azure sends to a client that exceeds a rate limit.
func Throttled(w http.ResponseWriter, after time.Duration) {
	w.Header().Set("Retry-After", strconv.Itoa(int((after+time.Second-1)/time.Second)))
	writeJSON(w, http.StatusTooManyRequests, map[string]any{"error": newAPIError(0, "OperationNotAllowed", "Too many requests were received.")})
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // the client may have left
}

// operation is an asynchronous write. finish applies its result, and is nil once the operation has ended.
type operation struct {
	end    time.Time
	finish func() *apiError
	err    *apiError
}

// call is one request.
type call struct {
	*Server
	w http.ResponseWriter
	r *http.Request
	// These are the parts of the request's path, as matched by pathPattern. All but namespace and kind may be empty.
	group, namespace, kind, name, rest string
}

var pathPattern = regexp.MustCompile(`^/subscriptions/([^/]+)(?:/resourceGroups/([^/]+))?/providers/([^/]+)/([^/]+)(?:/([^/]+)(?:/(.+))?)?$`)

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	defer s.lock()()
	if err := (&call{Server: s, w: w, r: r}).serve(); err != nil {
		apiErr, ok := errors.AsType[*apiError](err)
		if !ok {
			apiErr = s.violation("%s %s: %v", r.Method, r.URL.Path, err)
		}
		writeJSON(w, apiErr.status, map[string]any{"error": apiErr})
	}
}

// violation records a request that a correct client would never send, and returns the error to respond with.
func (s *Server) violation(format string, args ...any) *apiError {
	s.violations = append(s.violations, fmt.Sprintf(format, args...))
	return newAPIError(http.StatusBadRequest, "InvalidParameter", format, args...)
}

func (c *call) serve() error {
	if name, ok := strings.CutPrefix(c.r.URL.Path, "/blobs/"); ok {
		return c.serveSerialLog(name)
	}
	parts := pathPattern.FindStringSubmatch(c.r.URL.Path)
	switch token := c.r.Header.Get("Authorization"); {
	case parts == nil || c.r.URL.Query().Get("api-version") == "":
		return errors.New("not a request to Resource Manager")
	case token != "" && token != "Bearer "+c.config.Token:
		return newAPIError(http.StatusUnauthorized, "InvalidAuthenticationToken", "The access token is invalid.")
	case parts[1] != Subscription:
		return newAPIError(http.StatusNotFound, "SubscriptionNotFound", "There is no subscription %s.", parts[1])
	case parts[2] != "" && !strings.EqualFold(parts[2], Group):
		return newAPIError(http.StatusNotFound, "ResourceGroupNotFound", "There is no resource group %s.", parts[2])
	case strings.HasSuffix(c.r.URL.Path, "/providers/Microsoft.Authorization/permissions"):
		writeJSON(c.w, http.StatusOK, map[string]any{"value": []any{map[string]any{"actions": c.config.Actions, "notActions": []string{}}}})
		return nil
	}
	c.group, c.namespace, c.kind, c.name, c.rest = parts[2], parts[3], parts[4], parts[5], parts[6]
	if err := c.checkPermissions("AuthorizationFailed", c.action()); err != nil {
		return err
	}
	if c.kind == "virtualMachines" && c.name != "" && !c.rateLimiter().Allow() {
		c.violations = append(c.violations, "too many calls of "+c.r.Method+" about VM "+c.name)
		Throttled(c.w, time.Minute)
		return nil
	}
	if c.kind == "loadBalancers" {
		return c.serveBalancer()
	}
	if client, server := c.sdkServer(); server != nil {
		return c.dispatch(client, server)
	}
	body, err := c.serveRawGet()
	if err == nil {
		writeJSON(c.w, http.StatusOK, body)
	}
	return err
}

// action returns the permission that the call needs, which consists of the resource types in its path and a verb. For example, a PUT of
// a disk needs Microsoft.Compute/disks/write.
func (c *call) action() string {
	action := c.namespace + "/" + c.kind
	for i, segment := range strings.Split(c.rest, "/") {
		if i%2 == 0 && segment != "" {
			action += "/" + segment
		}
	}
	return action + map[string]string{"GET": "/read", "PUT": "/write", "PATCH": "/write", "DELETE": "/delete", "POST": "/action"}[c.r.Method]
}

// checkPermissions returns an error with the given code unless the client's role allows all the actions.
func (c *call) checkPermissions(code string, actions ...string) error {
	for _, action := range actions {
		matches := func(allowed string) bool {
			if strings.EqualFold(allowed, action) {
				return true
			}
			return strings.Contains(allowed, "*") && provider.Glob(strings.ToLower(allowed)).MatchString(strings.ToLower(action))
		}
		if !slices.ContainsFunc(c.config.Actions, matches) {
			return newAPIError(http.StatusForbidden, code, "The client may not perform action '%s'.", action)
		}
	}
	return nil
}

// rateLimiter returns the token bucket for the call's VM and HTTP method (Azure documentation, "Compute throttling limits").
func (c *call) rateLimiter() *rate.Limiter {
	key, size := c.r.Method+" "+strings.ToLower(c.name), 12
	if c.r.Method == http.MethodGet {
		size = 36
	}
	if c.buckets[key] == nil {
		c.buckets[key] = rate.NewLimiter(rate.Limit(size)/180, size)
	}
	return c.buckets[key]
}

// transport is one of the SDK's fake servers.
type transport interface {
	Do(*http.Request) (*http.Response, error)
}

// dispatch passes the request to one of the SDK's fake servers. These expect the name of the client's Go method in the context. The
// name is not sent over HTTP, so dispatch infers it from the request.
func (c *call) dispatch(client string, server transport) error {
	method := map[string]string{"GET": "Get", "PUT": "BeginCreateOrUpdate", "PATCH": "BeginUpdate", "DELETE": "BeginDelete"}[c.r.Method]
	switch {
	case c.r.Method == http.MethodPost:
		method = map[string]string{
			"restart": "BeginRestart", "start": "BeginStart", "attachDetachDataDisks": "BeginAttachDetachDataDisks",
			"retrieveBootDiagnosticsData": "RetrieveBootDiagnosticsData", "deallocate": "BeginDeallocate", "generalize": "Generalize",
		}[c.rest]
	case c.name != "" && c.rest != "usages":
	case c.kind == "disks", c.kind == "images":
		method = "NewListByResourceGroupPager"
	case c.kind == "virtualMachines" && c.group == "":
		method = "NewListAllPager"
	default:
		method = "NewListPager"
	}
	ctx := context.WithValue(context.WithoutCancel(c.r.Context()), runtime.CtxAPINameKey{}, client+"Client."+method)
	response, err := server.Do(c.r.WithContext(ctx))
	if err != nil {
		return err
	}
	c.w.Header().Set("Content-Type", "application/json")
	c.w.WriteHeader(response.StatusCode)
	_, _ = io.Copy(c.w, response.Body) // the client may have left
	return nil
}

// absoluteURL returns the URL of a path on this server. A request with a token implies HTTPS, even if TLS was terminated before this
// handler.
func (c *call) absoluteURL(path string) string {
	if c.r.TLS != nil || c.r.Header.Get("Authorization") != "" {
		return "https://" + c.r.Host + path
	}
	return "http://" + c.r.Host + path
}

// beginOperation starts an asynchronous operation, and sets the header that tells the client where to poll. finish runs when the
// operation is due.
func (c *call) beginOperation(finish func() *apiError) {
	collection := "operations"
	if c.kind == "disks" {
		collection = "diskOperations"
	}
	c.w.Header().Set("Azure-AsyncOperation", c.absoluteURL(fmt.Sprintf("/subscriptions/%s/providers/%s/locations/%s/%s/%d?api-version=%s",
		Subscription, c.namespace, Region, collection, len(c.operations), c.r.URL.Query().Get("api-version"))))
	c.operations = append(c.operations, &operation{end: time.Now().Add(c.config.Takes), finish: finish})
}

// finishLater starts an asynchronous operation that cannot fail.
func (c *call) finishLater(finish func()) {
	c.beginOperation(func() *apiError { finish(); return nil })
}

// poll returns the status of an operation.
func (c *call) poll(number string) (any, error) {
	n, err := strconv.Atoi(number)
	switch {
	case err != nil || n < 0 || n >= len(c.operations):
		return nil, errors.New("there is no such operation")
	case n >= c.finished:
		return map[string]any{"status": "InProgress"}, nil
	case c.operations[n].err != nil:
		return map[string]any{"status": "Failed", "error": c.operations[n].err}, nil
	}
	return map[string]any{"status": "Succeeded"}, nil
}

// table stores resources by case-insensitive name.
type table[T any] struct {
	rows    map[string]*T
	created map[string]time.Time
}

func (t *table[T]) put(name string, value *T, created time.Time) {
	if t.rows == nil {
		t.rows, t.created = map[string]*T{}, map[string]time.Time{}
	}
	if name = strings.ToLower(name); t.rows[name] == nil {
		t.created[name] = created
	}
	t.rows[name] = value
}

// find returns a resource by its name or ID, or nil.
func (t *table[T]) find(name string) *T { return t.rows[strings.ToLower(nameFromID(name))] }

func (t *table[T]) remove(name string) { delete(t.rows, strings.ToLower(nameFromID(name))) }

// get returns a resource, or Azure's error.
func (t *table[T]) get(name string) (value T, err error) {
	if found := t.find(name); found != nil {
		return *found, nil
	}
	return value, newAPIError(http.StatusNotFound, "ResourceNotFound", "The resource %s was not found.", name)
}

// page returns the call's page of the resources that are old enough to be listed, and the link to the next.
func (t *table[T]) page(c *call) (items []*T, next *string) {
	items = []*T{}
	query := c.r.URL.Query()
	for _, name := range slices.Sorted(maps.Keys(t.rows)) {
		if name < query.Get("$skiptoken") || time.Since(t.created[name]) < c.config.Lag {
			continue
		}
		if len(items) == pageSize {
			query.Set("$skiptoken", name)
			return items, new(c.absoluteURL(c.r.URL.Path + "?" + query.Encode()))
		}
		items = append(items, t.rows[name])
	}
	return items, nil
}

func nameFromID(id string) string { return id[strings.LastIndexByte(id, '/')+1:] }

// idOf returns a resource's ID. The name of the resource group is in upper case, as it often is in Azure's responses.
func idOf(resourceType, name string) *string {
	return new(strings.TrimSuffix(groupID, Group) + strings.ToUpper(Group) + "/providers/" + resourceType + "/" + name)
}

func deref[T any](p *T) (v T) {
	if p != nil {
		return *p
	}
	return v
}
