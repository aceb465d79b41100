package gcetest

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/memnet"
	"github.com/provisionr/provisionr/internal/api/permissions"
)

// Config configures a [Server]. The zero value is a project with unlimited capacity and quota, whose operations take 20 ms.
type Config struct {
	// Model is the parsed discovery document, which servers may share. If it is nil, New loads it, which takes about 0.1 s.
	Model *Model
	// Project id. Default: test-project.
	Project string
	// Pipe uses in-memory connections instead of loopback, as testing/synctest requires.
	Pipe bool
	// Auth returns 0 to accept a bearer token ("" if there is none), or the status 401 or 403. Default: accept all.
	Auth func(token string) int
	// Pending and Running are how long operations are in these states. Default: 5 ms and 15 ms.
	Pending, Running time.Duration
	// Lag is how far lists lag behind the current state.
	Lag time.Duration
	// PreemptionNotice is how long a preempted instance is STOPPING. Default: 30s, as Google documents.
	PreemptionNotice time.Duration
	// RequireShielded is the organisation policy compute.requireShieldedVm.
	RequireShielded bool
	// Boot is what instances write to their serial port. Default: one line.
	Boot string
	// ProjectMetadata is served to all instances under project/attributes of the metadata server. An example key is ssh-keys.
	ProjectMetadata map[string]string
}

// Server is an in-memory fake of the Compute Engine API, and an http.Handler. All methods may be called concurrently.
type Server struct {
	// URL is the endpoint for a client, with the path /compute/v1/.
	URL string
	// Client reaches the server.
	Client *http.Client

	config Config
	model  *Model
	catalog

	mu            sync.Mutex
	instances     []*instance
	byName        map[string]*instance // existing instances, by zone/name
	disks         []*disk
	disksByKey    map[string]*disk
	firewalls     []*firewall
	operations    map[string]*operation // scope/name
	unfinished    []*operation
	requests      map[string]*operation // by method, path and request id
	serial        uint64
	addresses     uint32
	usedAddresses map[string]bool
	lastAddress   map[string]netip.Addr // by range
	// granted lists the client's IAM permissions. documented lists all permissions that `provider policy` can print.
	granted, documented []string
	controls
	balancers
	calls      []Call
	violations []string
}

// New returns a server that is not listening yet.
func New(c Config) (*Server, error) {
	c.Project = cmp.Or(c.Project, "test-project")
	c.Pending = cmp.Or(c.Pending, 5*time.Millisecond)
	c.Running = cmp.Or(c.Running, 15*time.Millisecond)
	c.PreemptionNotice = cmp.Or(c.PreemptionNotice, 30*time.Second)
	c.Boot = cmp.Or(c.Boot, "Booting `Debian GNU/Linux'\r\n")
	if c.Model == nil {
		var err error
		if c.Model, err = LoadModel(); err != nil {
			return nil, err
		}
	}
	documented := permissions.GCE.Names()
	s := &Server{
		granted: documented, documented: documented,
		config: c, model: c.Model, catalog: newCatalog(c.Project),
		byName: map[string]*instance{}, disksByKey: map[string]*disk{}, operations: map[string]*operation{}, requests: map[string]*operation{},
		serial: 1000, usedAddresses: map[string]bool{}, lastAddress: map[string]netip.Addr{},
	}
	s.capacity, s.quota = map[string]int{}, map[string]float64{}
	return s, nil
}

// Start returns a server that runs until the test ends. The test fails if any request or response has violated the API's definition.
func Start(t testing.TB, c Config) *Server {
	t.Helper()
	s, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	if c.Pipe {
		s.serveInMemory(t)
	} else {
		server := httptest.NewServer(s)
		t.Cleanup(server.Close)
		s.URL, s.Client = server.URL+s.model.basePath, server.Client()
	}
	t.Cleanup(func() {
		for _, v := range s.Violations() {
			t.Errorf("violation of the API: %s", v)
		}
	})
	return s
}

func (s *Server) serveInMemory(t testing.TB) {
	network := memnet.Serve(s)
	s.URL, s.Client = "http://compute.test"+s.model.basePath, network.Client()
	t.Cleanup(func() {
		if err := network.Close(); err != nil {
			t.Errorf("cannot close the test server: %v", err)
		}
	})
}
