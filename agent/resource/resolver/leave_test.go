package resolver

import (
	"testing"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

// When a machine leaves its cluster, resolv.conf gets back the last content that anyone other than the agent wrote: the original, or a
// later version such as a DHCP client's. A second call of leave changes nothing. systemd-resolved is inactive.
func TestLeaveRestoresResolvConf(t *testing.T) {
	const original = "# Ours\nnameserver 10.0.0.1\nsearch a\n"
	for _, last := range []string{original, "nameserver 10.0.0.2\nsearch b\n"} {
		h, _, write := newHost(t, "inactive")
		for _, conf := range []string{original, last} {
			write(confPath, conf)
			mustConverge(t, h)
		}
		for range 2 {
			if _, err := leave(t.Context(), nil, h); err != nil || read(t, h, confPath) != last {
				t.Errorf("%v: got %q, want %q", err, read(t, h, confPath), last)
			}
		}
	}
}

func TestLeaveKeepsAnAddedSearchDomain(t *testing.T) {
	h, _, write := newHost(t, "inactive")
	write(confPath, "# Ours\nsearch a\nnameserver 10.0.0.1")
	mustConverge(t, h)
	// An administrator adds the search domain b to the agent's resolv.conf.
	write(confPath, string(plainConf("search a b\n")))
	if _, err := leave(t.Context(), nil, h); err != nil || read(t, h, confPath) != "# Ours\nnameserver 10.0.0.1\nsearch a b\n" {
		t.Errorf("%v: resolv.conf = %q, want the original server and both search domains", err, read(t, h, confPath))
	}
}

// If resolvconf -u fails, a second call of leave must run it again, although the agent's nameserver line is already gone.
func TestLeaveRepeatsAFailedUpdate(t *testing.T) {
	h, commands, _ := hosttest.New(t)
	hosttest.Write(t, h, headPath, "# Ours\n"+headLine+"\n")
	commands.Fail("resolvconf -u", 1, "busy")
	for range 2 {
		if _, err := leave(t.Context(), nil, &h); err == nil || read(t, &h, headPath) != "# Ours\n" {
			t.Errorf("%v: head = %q, want an error on each attempt, and the stub's line removed", err, read(t, &h, headPath))
		}
	}
}
