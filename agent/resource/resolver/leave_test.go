package resolver

import (
	"testing"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

func TestLeaveRestoresResolvConf(t *testing.T) {
	const own = "# Ours\nnameserver 10.0.0.1\nsearch a\n"
	for _, last := range []string{own, "nameserver 10.0.0.2\nsearch b\n"} {
		h, _, write := newHost(t, "inactive")
		for _, conf := range []string{own, last} {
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
	write(confPath, string(plainConf("search a b\n")))
	if _, err := leave(t.Context(), nil, h); err != nil || read(t, h, confPath) != "# Ours\nnameserver 10.0.0.1\nsearch a b\n" {
		t.Errorf("%v: resolv.conf = %q, want the original server and both search domains", err, read(t, h, confPath))
	}
}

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
