package resolver

import (
	"testing"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

func TestLeaveRestoresResolvConf(t *testing.T) {
	const own = "# Ours\nnameserver 10.0.0.1\nsearch a\n"
	for _, last := range []string{own, "nameserver 10.0.0.2\nsearch b\n"} {
		h, _, write := machine(t, "inactive")
		for _, conf := range []string{own, last} {
			write(confPath, conf)
			settle(t, h)
		}
		for range 2 {
			if _, err := leave(t.Context(), nil, h); err != nil || read(t, h, confPath) != last {
				t.Errorf("%v: got %q, want %q", err, read(t, h, confPath), last)
			}
		}
	}
}

func TestLeaveKeepsAnAddedSearchDomain(t *testing.T) {
	h, _, write := machine(t, "inactive")
	write(confPath, "# Ours\nsearch a\nnameserver 10.0.0.1")
	settle(t, h)
	write(confPath, string(plainConf("search a b\n")))
	if _, err := leave(t.Context(), nil, h); err != nil || read(t, h, confPath) != "# Ours\nnameserver 10.0.0.1\nsearch a b\n" {
		t.Errorf("%v: %q", err, read(t, h, confPath))
	}
}

func TestLeaveRepeatsAFailedUpdate(t *testing.T) {
	h, commands, _ := hosttest.New(t)
	hosttest.Write(t, h, headPath, "# Ours\n"+headLine+"\n")
	commands.Fail("resolvconf -u", 1, "busy")
	for range 2 {
		if _, err := leave(t.Context(), nil, &h); err == nil || read(t, &h, headPath) != "# Ours\n" {
			t.Errorf("%v: %q", err, read(t, &h, headPath))
		}
	}
}
