package host

import (
	"testing"
)

func TestJoinNeedsAnAddress(t *testing.T) {
	s := newSite(t)
	s.refusesWith("server --join TOKEN --name s2 --advertise 127.0.0.1 --data "+s.path("s2"), "cannot join without --join-address")
}
