package ec2test

import (
	"maps"
	"net/http"
	"slices"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/memnet"
)

// Start returns a new fake of EC2. When the test ends, it fails if the fake has recorded a violation: a request or response that does
// not conform to the API, or a request for something that the fake does not implement.
func Start(tb testing.TB, config Config) *Server {
	tb.Helper()
	s, err := New(config)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		for _, v := range s.Violations() {
			tb.Errorf("violation of the EC2 API: %s", v)
		}
	})
	return s
}

// Setenv sets environment variables so that the AWS SDK's default credential chain finds the server's credentials and looks nowhere
// else.
func (s *Server) Setenv(tb testing.TB) {
	tb.Helper()
	for key, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": s.config.AccessKeyID, "AWS_SECRET_ACCESS_KEY": s.config.SecretAccessKey,
		"AWS_SESSION_TOKEN": "", "AWS_PROFILE": "", "AWS_REGION": "", "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_CONFIG_FILE": "/dev/null", "AWS_SHARED_CREDENTIALS_FILE": "/dev/null", "AWS_CA_BUNDLE": "",
	} {
		tb.Setenv(key, value)
	}
}

// Client returns an HTTP client that sends every request to the server in memory, whatever the URL's host and port. It works until the
// test ends.
func (s *Server) Client(tb testing.TB) *http.Client {
	network := memnet.Serve(s)
	tb.Cleanup(func() {
		if err := network.Close(); err != nil {
			tb.Errorf("cannot close the test server: %v", err)
		}
	})
	return network.Client()
}

// Config returns the server's current configuration with its defaults.
func (s *Server) Config() Config {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.config
}

// Inject sets a hook that chooses the fault to inject into each call. A nil hook injects none. The hook is never called concurrently,
// and must not call the server.
func (s *Server) Inject(hook func(Call) Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hook = hook
}

// Throttle refuses the next n calls of an action ("" for any) with RequestLimitExceeded.
func (s *Server) Throttle(action string, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.throttled[action] = n
}

// Deny sets whether an action fails with UnauthorizedOperation.
func (s *Server) Deny(action string, denied bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.denied[action] = denied
}

// SetCapacity allows only n more instances of a type to be launched in a zone. If the type or zone is "", all types or zones share the
// limit. A negative n removes it. The limit covers both spot and on-demand instances.
func (s *Server) SetCapacity(instanceType, zone string, n int) {
	s.setCapacity(capacityKey{instanceType, zone, false}, n)
}

// SetSpotCapacity is like SetCapacity, but limits only spot instances.
func (s *Server) SetSpotCapacity(instanceType, zone string, n int) {
	s.setCapacity(capacityKey{instanceType, zone, true}, n)
}

// SetQuota sets how many vCPUs may run on demand.
func (s *Server) SetQuota(vcpus int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.config.VCPUs = vcpus
}

// Expect makes the server ignore violations with the given error codes, for tests that send invalid requests on purpose.
func (s *Server) Expect(codes ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, code := range codes {
		s.expected[code] = true
	}
}

// Violations describes the first 1,000 invalid requests and responses, in order. It omits those whose codes were passed to Expect.
func (s *Server) Violations() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.violations)
}

// Calls returns the number of calls of each action.
func (s *Server) Calls() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.calls)
}

// SetParameter sets a parameter in the SSM Parameter Store.
func (s *Server) SetParameter(name, value string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.parameters[name] = value
}
