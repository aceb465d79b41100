package openstack

import (
	"net/http"
	"testing"
)

// Each request of a login fails in turn, and the next login must still negotiate the microversion. A half-initialized session would
// launch servers without tags, and volumes without their type.
func TestFailedLoginLeavesNoSession(t *testing.T) {
	for skip := 0; ; skip++ {
		c := newFakeCloud()
		c.Fail(t, skip, 1)
		p := c.provider(t, "c1").(*Provider)
		_, firstErr := p.open(t.Context())
		if c.WillFail() {
			return // Each call of a login has failed once.
		}
		if s, err := p.open(t.Context()); err != nil || !s.supportsTags || !s.supportsVolumeTypes {
			t.Errorf("after %v: got %+v, %v; want a session with tags and volume types", firstErr, s, err)
		}
	}
}

func TestLoginWithoutMicroversions(t *testing.T) {
	c := newFakeCloud()
	c.Mux.Handle("GET cloud/compute/v2.1/{$}", http.NotFoundHandler())
	if s, err := c.provider(t, "c1").(*Provider).open(t.Context()); err != nil || s.supportsTags {
		t.Errorf("got %+v, %v; want a session without tags", s, err)
	}
}
