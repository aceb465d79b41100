//go:build machine

package interop

import (
	"net/netip"
	"testing"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver"
	"github.com/provisionr/provisionr/dnsserver/zone"
)

// Our server, NSD and Knot must accept each other's DNS cookies when they share a secret (RFC 9018).
func TestCookies(t *testing.T) {
	zones := []*zone.Zone{build(t, plainOrigin, zone.Unsigned, forwardRecords(t, plainOrigin, hosts))}
	us := serve(t, zones, func(c *dnsserver.Config) {
		c.Cookies, c.Known = cookies(t), func(netip.Addr) bool { return false }
	})
	servers := []server{{name: "ours", addr: us.addr}, {name: "nsd", addr: nsd(t, zones).addr}, {name: "knot", addr: knot(t, zones).addr}}
	const client = "0123456789abcdef"
	for _, issuer := range servers {
		_, given := queryWithCookie(t, issuer.addr, client)
		if len(given) != len(client)+32 || given[:len(client)] != client {
			t.Fatalf("%s issued the cookie %q, want the client cookie and 16 more bytes", issuer.name, given)
		}
		for _, verifier := range servers {
			// Each server shows acceptance differently: ours sends an untrusted client a large answer, Knot answers at all, and NSD
			// returns the same cookie.
			answer, again := queryWithCookie(t, verifier.addr, given)
			if answer.Rcode != dns.RcodeSuccess || answer.Truncated || len(answer.Answer) == 0 || again != given {
				t.Errorf("%s does not accept the cookie of %s:\n%s", verifier.name, issuer.name, answer)
			}
		}
	}
	// No server accepts a forged cookie.
	for _, verifier := range servers {
		forged := client + "0100000000000000ffffffffffffffff"
		answer, again := queryWithCookie(t, verifier.addr, forged)
		trustedByUs := verifier.name == "ours" && !answer.Truncated
		if again == forged || trustedByUs {
			t.Errorf("%s accepts a forged cookie:\n%s", verifier.name, answer)
		}
	}
}

// queryWithCookie queries a large TXT record with the given cookie. It returns the response and the response's cookie.
func queryWithCookie(t *testing.T, addr netip.AddrPort, cookie string) (*dns.Msg, string) {
	t.Helper()
	m := new(dns.Msg)
	m.SetQuestion("long."+plainOrigin, dns.TypeTXT)
	m.SetEdns0(1232, false)
	m.IsEdns0().Option = append(m.IsEdns0().Option, &dns.EDNS0_COOKIE{Code: dns.EDNS0COOKIE, Cookie: cookie})
	answer, err := dns.ExchangeContext(t.Context(), m, addr.String())
	if err != nil {
		t.Fatal(err)
	}
	if opt := answer.IsEdns0(); opt != nil {
		for _, option := range opt.Option {
			if c, ok := option.(*dns.EDNS0_COOKIE); ok {
				return answer, c.Cookie
			}
		}
	}
	return answer, ""
}
