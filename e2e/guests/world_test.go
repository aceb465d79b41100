//go:build machine

package guests

import (
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/need"
)

// vendorAddresses are the fixed addresses of real clouds' services, such as instance metadata. They must never be used outside a guest,
// so that a test cannot reach a real service. Each guest redirects them to the fake services.
var vendorAddresses = []netip.Prefix{netip.MustParsePrefix("169.254.0.0/16"), netip.MustParsePrefix("168.63.129.16/32")}

// worldRules is an nftables ruleset. It drops and counts any packet for vendorAddresses that escapes a guest, and delivers the packets
// that a guest has redirected to the fake services.
const worldRules = `table ip world {
	counter escaped {}
	chain guard {
		type filter hook prerouting priority -300
		ip daddr { 169.254.0.0/16, 168.63.129.16 } counter name escaped drop
	}
	chain services {
		type nat hook prerouting priority -100
		ip daddr 198.51.100.4/30 dnat to ` + servicesAddress + `
	}
}`

// A testEnv is the environment in the test's network namespace: a fake internet (DNS, NTP and a package mirror) and any number of fake
// clouds with their QEMU guests. Only one can exist at a time.
type testEnv struct {
	t *testing.T
	// dir has the mirror, and a directory for each cloud.
	dir          string
	cachedMirror string

	mu        sync.Mutex
	names     map[string]string
	addresses map[string]bool
	guests    []*guest
}

func newTestEnv(t *testing.T) *testEnv {
	need.Program(t, "qemu-system-x86_64", "qemu-img", "nft", "gpg", "/usr/bin/python3")
	w := &testEnv{t: t, names: map[string]string{}, addresses: map[string]bool{}}
	var err error
	w.dir, err = os.MkdirTemp("", "guests") // The path of t.TempDir can be too long for a socket.
	w.must(err)
	t.Cleanup(func() { w.must(os.RemoveAll(w.dir)) })

	w.run("ip", "link", "set", "lo", "up")
	w.must(os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0))
	w.run("nft", worldRules)
	t.Cleanup(func() {
		if counter := w.run("nft", "list counter ip world escaped"); !strings.Contains(counter, "packets 0 ") {
			t.Errorf("packets for a vendor's fixed address have left a guest, and were dropped:\n%s", counter)
		}
		w.run("nft", "delete table ip world")
	})
	w.must(addLoopbackAddress(netip.MustParseAddr(serversAddress)))
	w.startInternet()
	w.addAddress(servicesAddress)
	w.serve(servicesAddress+":80", http.HandlerFunc(w.answerMetadata))
	return w
}

// answerMetadata passes a request to the cloud of the guest that has sent it.
func (w *testEnv) answerMetadata(response http.ResponseWriter, r *http.Request) {
	address, _, _ := net.SplitHostPort(r.RemoteAddr)
	g := w.guestAt(address)
	if g == nil || g.cloud.Metadata == nil {
		http.NotFound(response, r)
		return
	}
	g.record("metadata: %s %s%s", r.Method, r.Host, r.URL)
	g.cloud.Metadata(g.instance().ID, response, r)
}

// guestAt returns the newest guest that has an address, or nil.
func (w *testEnv) guestAt(address string) (found *guest) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, g := range w.guests {
		for _, c := range g.instance().Cards {
			if c.Address.Addr().String() == address {
				found = g
			}
		}
	}
	return found
}

// serve answers HTTP until the test ends, and returns the address.
func (w *testEnv) serve(address string, handler http.Handler) string {
	listener, err := net.Listen("tcp4", address)
	w.must(err)
	server := &http.Server{Handler: handler}
	go server.Serve(listener)
	w.t.Cleanup(func() { server.Close() })
	return listener.Addr().String()
}

// run is runProgram for a program that must succeed.
func (w *testEnv) run(name string, args ...string) string {
	w.t.Helper()
	out, err := runProgram(name, args...)
	w.must(err)
	return out
}

func (w *testEnv) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}
