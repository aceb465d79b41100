package gcetest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// maxBody limits the size of a request. The largest is instances.insert with 512 KiB of metadata.
const maxBody = 4 << 20

var uuid = regexp.MustCompile(`^[0-9a-fA-F]{8}-[0-9a-fA-F]{4}-[0-9a-fA-F]{4}-[0-9a-fA-F]{4}-[0-9a-fA-F]{12}$`)

// call is a request being served.
type call struct {
	method *method
	path   map[string]string
	query  url.Values
	url    string
	raw    []byte
	now    time.Time
	// stale is an injected extra lag for lists, on top of Config.Lag.
	stale time.Duration
}

// decode reads the body, which has been validated, into one of the library's types.
func (c *call) decode(into any) *apiError {
	if err := json.Unmarshal(c.raw, into); err != nil {
		return errorf(400, "parseError", "Parse Error: %v", err)
	}
	return nil
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxBody+1))
	if err != nil {
		return
	}
	m, path := s.model.match(r.Method, r.URL.Path)
	record := Call{Verb: r.Method, URL: r.URL.RequestURI(), Body: body, At: time.Now()}
	if m != nil {
		record.Method = m.ID
	}
	n, f, watch := s.record(record)
	if watch != nil {
		watch(record)
	}
	if f.Delay > 0 {
		select {
		case <-time.After(f.Delay):
		case <-r.Context().Done():
			return
		}
	}
	if f.DropBefore {
		panic(http.ErrAbortHandler)
	}
	status, response := 0, any(nil)
	if f.Before != nil {
		status, response = f.Before.Status, f.Before.error().body()
		s.setRetryAfter(w, f.Before)
	} else {
		status, response = s.serve(r, m, path, body, f)
		if f.After != nil {
			status, response = f.After.Status, f.After.error().body()
			s.setRetryAfter(w, f.After)
		}
	}
	s.recordStatus(n, status)
	if f.Drop {
		panic(http.ErrAbortHandler)
	}
	s.write(w, status, response, f.Truncate)
}

func (s *Server) setRetryAfter(w http.ResponseWriter, a *Answer) {
	if a.RetryAfter > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(int((a.RetryAfter+time.Second-1)/time.Second)))
	}
}

func (s *Server) write(w http.ResponseWriter, status int, answer any, truncate bool) {
	text, err := json.Marshal(answer)
	if err != nil {
		s.Violate("cannot encode an answer: %v", err)
		text = []byte("{}")
	}
	w.Header().Set("Content-Type", "application/json; charset=UTF-8")
	w.Header().Set("Content-Length", strconv.Itoa(len(text)))
	w.WriteHeader(status)
	if truncate {
		_, _ = w.Write(text[:len(text)/2])
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}
	_, _ = w.Write(text)
}

// serve authenticates, validates, authorizes and executes a request, and returns the status and body of the response. A request or
// response that does not conform to the discovery document is recorded as a violation, which fails the test.
func (s *Server) serve(r *http.Request, m *method, path map[string]string, body []byte, f Fault) (int, any) {
	if e := s.authenticate(r); e != nil {
		return e.status, e.body()
	}
	if r.Method == http.MethodPost && testPermissionsPath.MatchString(r.URL.Path) {
		return s.testPermissions(body)
	}
	if m == nil {
		s.Violate("%s %s is no method of the API", r.Method, r.URL.Path)
		return 404, errorf(404, "notFound", "no such method").body()
	}
	c := &call{method: m, path: path, query: r.URL.Query(), url: r.URL.Path, raw: body, now: time.Now(), stale: f.Stale}
	if problems := s.checkRequest(c, r); len(problems) > 0 {
		s.Violate("%s: %s", m.ID, strings.Join(problems, "; "))
		return 400, errorf(400, "badRequest", "%s", strings.Join(problems, "; ")).body()
	}
	if e := s.authorize(c); e != nil {
		return e.status, e.body()
	}
	answer, failed := s.dispatch(r.Context(), c)
	if failed != nil {
		return failed.status, failed.body()
	}
	generic, ok := answer.(map[string]any)
	if !ok {
		s.Violate("%s: answer is a %T", m.ID, answer)
	}
	if problems := s.model.checkBody(m.ID, inResponse, m.Response, any(generic)); len(problems) > 0 {
		s.Violate("%s: answer: %s", m.ID, strings.Join(problems, "; "))
	}
	if mask := c.query.Get("fields"); mask != "" {
		selected, err := parseFields(mask)
		if err != nil {
			return 400, errorf(400, "invalidParameter", "Invalid field selection %s: %v", mask, err).body()
		}
		return 200, selected.apply(generic)
	}
	return 200, generic
}

// toGenericJSON converts a value to its generic JSON form, with numbers as json.Number.
func toGenericJSON(v any) (any, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return decode(text)
}

func decode(text []byte) (generic any, err error) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&generic); err != nil {
		return nil, err
	}
	if _, err := d.Token(); err != io.EOF {
		return nil, fmt.Errorf("more than one value")
	}
	return generic, nil
}

func (s *Server) authenticate(r *http.Request) *apiError {
	if s.config.Auth == nil {
		return nil
	}
	token, _ := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	switch s.config.Auth(token) {
	case 0:
		return nil
	case http.StatusUnauthorized:
		return errorf(401, "authError",
			"Request had invalid authentication credentials. Expected OAuth 2 access token, login cookie or other valid authentication credential.")
	}
	return errorf(403, "forbidden", "Required permission for 'projects/%s'", s.project)
}

func (s *Server) checkRequest(c *call, r *http.Request) []string {
	problems := s.model.checkParameters(c.method, c.path, c.query)
	if c.method.Request == nil {
		if len(c.raw) > 0 {
			problems = append(problems, "a body where there must be none")
		}
		return problems
	}
	if kind := r.Header.Get("Content-Type"); !strings.HasPrefix(kind, "application/json") {
		problems = append(problems, fmt.Sprintf("content type %q", kind))
	}
	if len(c.raw) > maxBody {
		return append(problems, "the body is too large")
	}
	generic, err := decode(c.raw)
	if err != nil {
		return append(problems, fmt.Sprintf("the body is no JSON: %v", err))
	}
	return append(problems, s.model.checkBody(c.method.ID, inRequest, c.method.Request, generic)...)
}

// hostProjectCollections lists the collections that exist in HostProject, the Shared VPC's host.
var hostProjectCollections = []string{"networks", "subnetworks", "firewalls", "routers", "routes", "globalOperations", "projects"}

// dispatch passes a call to its handler. All handlers except wait run with the mutex held.
func (s *Server) dispatch(ctx context.Context, c *call) (any, *apiError) {
	switch project := c.path["project"]; {
	case project == s.project:
	case strings.HasPrefix(c.method.ID, "compute.images.") && publicProject(project):
	case project == HostProject && slices.Contains(hostProjectCollections, strings.Split(c.method.ID, ".")[1]):
	default:
		return nil, errorf(404, "notFound", "The resource 'projects/%s' was not found", project)
	}
	if c.method.ID == "compute.zoneOperations.wait" || c.method.ID == "compute.globalOperations.wait" {
		return s.wait(ctx, c)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.advance(c.now)
	if e := s.checkLocation(c); e != nil {
		return nil, e
	}
	handler := map[string]func(*call) (any, *apiError){
		"compute.instances.insert": s.insertInstance, "compute.instances.get": s.getInstance, "compute.instances.delete": s.deleteInstance,
		"compute.instances.getSerialPortOutput": s.serialPort, "compute.instances.reset": s.resetInstance,
		"compute.instances.start": s.startFrom("TERMINATED", "start"), "compute.instances.resume": s.startFrom("SUSPENDED", "resume"),
		"compute.instances.list": s.listInstances, "compute.instances.aggregatedList": s.aggregateInstances,
		"compute.instances.setMetadata": s.setMetadata,
		"compute.disks.get":             s.getDisk, "compute.disks.list": s.listDisks, "compute.disks.aggregatedList": s.aggregateDisks,
		"compute.disks.delete": s.deleteDisk, "compute.disks.resize": s.resizeDisk,
		"compute.zoneOperations.get": s.operation, "compute.globalOperations.get": s.operation,
		"compute.firewalls.insert": s.insertFirewall, "compute.firewalls.patch": s.patchFirewall, "compute.firewalls.get": s.getFirewall,
		"compute.firewalls.list": s.listFirewalls, "compute.firewalls.delete": s.deleteFirewall,
		"compute.images.get": s.getImage, "compute.images.getFromFamily": s.imageFromFamily, "compute.images.list": s.listImages,
		"compute.images.insert": s.insertImage, "compute.images.delete": s.deleteImage,
		"compute.machineTypes.get": s.getMachineType, "compute.machineTypes.list": s.listMachineTypes,
		"compute.diskTypes.list": s.listDiskTypes,
		"compute.zones.list":     s.listZones, "compute.regions.get": s.getRegion, "compute.regions.list": s.listRegions,
		"compute.networks.get": s.getNetwork, "compute.networks.list": s.listNetworks,
		"compute.subnetworks.list": s.listSubnetworks,
		"compute.routers.list":     s.listRouters, "compute.routes.list": s.listRoutes, "compute.projects.get": s.getProject,
		"compute.projects.getXpnHost": s.getHost, "compute.addresses.list": s.listAddresses,
		"compute.resourcePolicies.get": s.getPolicy, "compute.resourcePolicies.list": s.listPolicies,
	}[c.method.ID]
	if handler == nil {
		handler = s.balancerHandler(c.method.ID)
	}
	if handler == nil {
		s.violateLocked("%s is not served by this test server", c.method.ID)
		return nil, errorf(501, "notImplemented", "%s is not implemented", c.method.ID)
	}
	answer, err := handler(c)
	if err != nil {
		return nil, err
	}
	// Copy the response, so that it cannot change after the lock is released.
	generic, failed := toGenericJSON(answer)
	if failed != nil {
		return nil, errorf(500, "backendError", "%v", failed)
	}
	return generic, nil
}

// checkLocation returns an error if the path names a zone or region that does not exist.
func (s *Server) checkLocation(c *call) *apiError {
	if zone := c.path["zone"]; zone != "" && !s.hasZone(zone) {
		return errorf(400, "invalid", "Invalid value for field 'zone': '%s'. Unknown zone.", zone)
	}
	if region := c.path["region"]; region != "" && c.path["project"] == s.project && c.method.ID != "compute.regions.get" {
		if _, ok := find(s.regions, s.link("regions/"+region), regionLink); !ok {
			return errorf(400, "invalid", "Invalid value for field 'region': '%s'. Unknown region.", region)
		}
	}
	return nil
}

func (s *Server) hasZone(zone string) bool {
	_, ok := find(s.zones, s.link("zones/"+zone), zoneLink)
	return ok
}
