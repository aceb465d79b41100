package hetznertest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"
)

const (
	// Token may do everything, and ReadOnlyToken only GET.
	Token, ReadOnlyToken = "token-that-reads-and-writes", "token-that-only-reads"
	// Region has the locations fsn1, nbg1 and hel1, and the project's one network.
	Region = "eu-central"
	// CallsPerHour is the project's rate limit: the size of a token bucket that gains one token a second.
	CallsPerHour = 3600
)

// Config configures a [Server].
type Config struct {
	// Boot is how long it takes to create and start a VM, which Hetzner calls a server. Most other actions take a fifth of that. If it
	// is zero, actions finish immediately and servers claim to be an hour old, so that a test in real time never waits.
	Boot time.Duration
	// NetworkSize is how many servers fit in a network. Default: 100, as at Hetzner.
	NetworkSize int
	// RealGuests is set if the test boots a real guest for each server. After a shutdown request, a server then keeps running until the
	// test sets its status. Otherwise it powers off a moment later.
	RealGuests bool
}

// Project is the state behind the API. Tests reach it through [Server.Do].
type Project struct {
	Servers   map[int64]*schema.Server
	Volumes   map[int64]*schema.Volume
	Firewalls map[int64]*schema.Firewall
	Networks  []schema.Network
	Types     []schema.ServerType
	Images    []schema.Image
	// PrimaryIPs is the number of primary IPs that exist.
	PrimaryIPs int
	// Capacity and Quota bound the number of servers. Negative: no bound.
	Capacity, Quota int
	// FailCreation, if set, is the error code with which the next create_server action fails.
	FailCreation string
	// Left is the number of tokens left in the rate limit's bucket.
	Left float64
	// Calls counts all requests, and Refused those beyond the rate limit.
	Calls, Refused int
	// Created contains the request of each server that was ever created, and Resets counts its resets, by ID.
	Created map[int64]schema.ServerCreateRequest
	Resets  map[int64]int
	// AskedToShutDown has the IDs of the servers whose power button was pressed since they last started.
	AskedToShutDown map[int64]bool
	// PowerCuts counts the servers that were deleted while they ran.
	PowerCuts int
	// Violations describes the requests that no client should send.
	Violations []string

	balancers map[int64]*Balancer
	lastID    int64
}

// NewID returns an ID that is higher than all before.
func (p *Project) NewID() int64 {
	p.lastID++
	return p.lastID
}

// Server is an in-memory fake of the Hetzner Cloud API, with one project. It is safe for concurrent use.
type Server struct {
	config Config
	mux    *http.ServeMux

	mu sync.Mutex
	Project
	refilled time.Time
	actions  map[int64]*schema.Action
	pending  []pendingAction
	// deletedImages are the IDs of former snapshots.
	deletedImages []int64
}

// pendingAction is a running action, which locks a server or volume.
type pendingAction struct {
	action   *schema.Action
	lockedID int64
	ends     time.Time
	effect   func()
}

// New returns a project with the network "main" (10.0.0.0/16), which has no routes, the SSH key "admin" and the placement group "apart".
func New(c Config) *Server {
	c.NetworkSize = cmp.Or(c.NetworkSize, 100)
	s := &Server{config: c, mux: http.NewServeMux(), refilled: time.Now(), actions: map[int64]*schema.Action{}, Project: Project{
		Servers: map[int64]*schema.Server{}, Volumes: map[int64]*schema.Volume{}, Firewalls: map[int64]*schema.Firewall{},
		Created: map[int64]schema.ServerCreateRequest{}, Resets: map[int64]int{}, Capacity: -1, Quota: -1, Left: CallsPerHour, lastID: 1000,
		AskedToShutDown: map[int64]bool{}, balancers: map[int64]*Balancer{},
	}}
	s.fillCatalogue()
	for pattern, handle := range map[string]func(*http.Request) (any, *apiError){
		"GET /locations": s.listLocations, "GET /server_types": s.listTypes, "GET /images": s.listImages, "GET /networks": s.listNetworks,
		"GET /ssh_keys": s.listKeys, "GET /placement_groups": s.listGroups, "GET /actions": s.listActions,
		"GET /servers": s.listServers, "POST /servers": s.createServer, "DELETE /servers/{id}": s.deleteServer,
		"POST /servers/{id}/actions/reset": s.resetServer, "POST /servers/{id}/actions/poweron": s.powerOn,
		"GET /servers/{id}": s.getServer, "POST /servers/{id}/actions/shutdown": s.shutDown,
		"GET /volumes": s.listVolumes, "GET /volumes/{id}": s.getVolume, "POST /volumes": s.createVolume, "DELETE /volumes/{id}": s.deleteVolume,
		"POST /volumes/{id}/actions/attach": s.attachVolume, "POST /volumes/{id}/actions/resize": s.resizeVolume,
		"POST /servers/{id}/actions/create_image": s.createImage, "GET /images/{id}": s.getImage, "DELETE /images/{id}": s.deleteImage,
		"GET /firewalls": s.listFirewalls, "POST /firewalls": s.createFirewall, "PUT /firewalls/{id}": s.updateFirewall,
		"DELETE /firewalls/{id}": s.deleteFirewall, "POST /firewalls/{id}/actions/set_rules": s.setRules,
		"GET /load_balancers": s.listBalancers, "POST /load_balancers/{id}/actions/add_target": s.addTarget,
		"POST /load_balancers/{id}/actions/remove_target": s.removeTarget,
		"/": func(*http.Request) (any, *apiError) { return nil, violation("there is no such route") },
	} {
		s.mux.HandleFunc(strings.Replace(pattern, " /", " /v1/", 1), func(w http.ResponseWriter, r *http.Request) { s.serve(w, r, handle) })
	}
	return s
}

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.mux.ServeHTTP(w, r) }

// Do finishes the actions that are due, and calls f with the mutex held. f may modify the project but must not retain it.
func (s *Server) Do(f func(*Project)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	s.Left = min(CallsPerHour, s.Left+now.Sub(s.refilled).Seconds())
	s.refilled = now
	s.pending = slices.DeleteFunc(s.pending, func(p pendingAction) bool {
		if now.Before(p.ends) {
			return false
		}
		p.finish()
		return true
	})
	f(&s.Project)
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request, handle func(*http.Request) (any, *apiError)) {
	// Reading and writing may block, which must not happen under the lock.
	r = buffered(r)
	status, data := http.StatusOK, []byte(nil)
	s.Do(func(*Project) {
		var answer any
		apiErr := s.admit(r, w.Header())
		if apiErr == nil {
			answer, apiErr = handle(r)
		}
		switch {
		case apiErr != nil:
			if apiErr.isViolation {
				s.Violations = append(s.Violations, r.Method+" "+r.URL.Path+": "+apiErr.message)
			}
			status, answer = apiErr.status, errorBody(apiErr.code, apiErr.message)
		case answer == nil:
			status = http.StatusNoContent
			return
		case r.Method == http.MethodPost:
			status = http.StatusCreated
		}
		data, _ = json.Marshal(answer) // The schema's types can all be encoded.
	})
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(data) // The client may be gone.
}

// admit applies the rate limit to a request and checks its API token.
func (s *Server) admit(r *http.Request, h http.Header) *apiError {
	s.Calls++
	allowed := s.Left >= 1
	if allowed {
		s.Left--
	}
	h.Set("RateLimit-Limit", strconv.Itoa(CallsPerHour))
	h.Set("RateLimit-Remaining", strconv.Itoa(int(s.Left)))
	h.Set("RateLimit-Reset", strconv.FormatInt(time.Now().Unix()+CallsPerHour-int64(s.Left), 10))
	switch token := r.Header.Get("Authorization"); {
	case !allowed:
		s.Refused++
		return newAPIError(http.StatusTooManyRequests, hcloud.ErrorCodeRateLimitExceeded, "limit of 3600 requests per hour reached")
	case token != "Bearer "+Token && token != "Bearer "+ReadOnlyToken:
		return newAPIError(http.StatusUnauthorized, hcloud.ErrorCodeUnauthorized, "unable to authenticate")
	case token != "Bearer "+Token && r.Method != http.MethodGet:
		return newAPIError(http.StatusForbidden, hcloud.ErrorCodeForbidden, "the token is read-only")
	}
	return nil
}

// Throttled writes the API's response for an exceeded rate limit, which does not say how long to wait.
func Throttled(w http.ResponseWriter, _ time.Duration) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusTooManyRequests)
	_ = json.NewEncoder(w).Encode(errorBody(hcloud.ErrorCodeRateLimitExceeded, "limit reached")) // The client may be gone.
}

func errorBody(code hcloud.ErrorCode, message string) schema.ErrorResponse {
	return schema.ErrorResponse{Error: schema.Error{Code: string(code), Message: message, DetailsRaw: json.RawMessage("{}")}}
}

// apiError is an error of the API.
type apiError struct {
	status      int
	code        hcloud.ErrorCode
	message     string
	isViolation bool
}

func newAPIError(status int, code hcloud.ErrorCode, message string) *apiError {
	return &apiError{status: status, code: code, message: message}
}

// violation returns the error for a request that a correct client would never send. serve records it in Violations.
func violation(format string, args ...any) *apiError {
	return &apiError{http.StatusUnprocessableEntity, hcloud.ErrorCodeInvalidInput, fmt.Sprintf(format, args...), true}
}

func notFound(what string) *apiError {
	return newAPIError(http.StatusNotFound, hcloud.ErrorCodeNotFound, what+" not found")
}

func nameTakenError() *apiError {
	return newAPIError(http.StatusConflict, hcloud.ErrorCodeUniquenessError, "name is already used")
}

// startAction starts an asynchronous action that locks a resource, and returns the action's initial state. After Config.Boot*fifths/5,
// the action finishes and effect is called.
func (s *Server) startAction(command string, lockedID int64, fifths time.Duration, effect func(*schema.Action)) schema.Action {
	a := &schema.Action{ID: s.NewID(), Command: command, Status: "running", Started: time.Now()}
	s.actions[a.ID] = a
	p := pendingAction{a, lockedID, time.Now().Add(s.config.Boot * fifths / 5), func() { effect(a) }}
	if s.config.Boot == 0 {
		p.finish()
	} else {
		s.pending = append(s.pending, p)
	}
	return *a
}

func noEffect(*schema.Action) {}

func (p pendingAction) finish() {
	p.action.Status, p.action.Progress, p.action.Finished = "success", 100, &p.ends
	p.effect()
}

// checkUnlocked returns an error if an action is running on any of the resources.
func (s *Server) checkUnlocked(ids ...int64) *apiError {
	if slices.ContainsFunc(s.pending, func(p pendingAction) bool { return slices.Contains(ids, p.lockedID) }) {
		return newAPIError(http.StatusLocked, hcloud.ErrorCodeLocked, "another action is running")
	}
	return nil
}

func (s *Server) listActions(r *http.Request) (any, *apiError) {
	ids := r.URL.Query()["id"]
	if len(ids) == 0 || len(ids) > 25 {
		return nil, violation("%d actions are asked for", len(ids))
	}
	found := []schema.Action{}
	for _, text := range ids {
		if id, _ := strconv.ParseInt(text, 10, 64); s.actions[id] != nil {
			found = append(found, *s.actions[id])
		}
	}
	return schema.ActionListResponse{Actions: found}, nil
}

// byID returns the item that the request's path names.
func byID[T any](r *http.Request, all map[int64]*T) (*T, *apiError) {
	id, _ := strconv.ParseInt(r.PathValue("id"), 10, 64)
	if all[id] == nil {
		return nil, notFound("resource")
	}
	return all[id], nil
}

func sortedByID[T any](all map[int64]*T) (items []*T) {
	for _, id := range slices.Sorted(maps.Keys(all)) {
		items = append(items, all[id])
	}
	return items
}
