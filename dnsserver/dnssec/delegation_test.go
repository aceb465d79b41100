package dnssec

import (
	"net"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// resolverWith starts a resolver that gives one response to every query, and returns its address.
func resolverWith(t *testing.T, rcode int, answer ...dns.RR) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go dns.ActivateAndServe(listener, nil, dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		response := new(dns.Msg).SetRcode(query, rcode)
		response.Answer = answer
		w.WriteMsg(response)
	}))
	return listener.Addr().String()
}

func TestDelegationNamesAKeyByAnyDigest(t *testing.T) {
	key, _ := Generate("lab.example")
	other, _ := Generate("lab.example")
	dnskey, _ := dns.NewRR(key.DNSKEYText())
	signature, _ := dns.NewRR("lab.example. 60 IN RRSIG DS 13 2 86400 20300101000000 20200101000000 1 example. AAAA")
	for _, digest := range []uint8{dns.SHA256, dns.SHA384} {
		resolver := resolverWith(t, dns.RcodeSuccess, dnskey.(*dns.DNSKEY).ToDS(digest), signature)
		d, err := AskParent(t.Context(), resolver, "lab.example")
		if err != nil || !d.Names(key) || d.Names(other) || d.TTL != 24*time.Hour {
			t.Errorf("digest %d: got %v, %v; want only the first key, for the signature's day", digest, d, err)
		}
	}
}

func TestOnlyADenialMeansThatThereIsNoDelegation(t *testing.T) {
	for rcode, denies := range map[int]bool{dns.RcodeSuccess: true, dns.RcodeNameError: true, dns.RcodeServerFailure: false, dns.RcodeRefused: false} {
		if d, err := AskParent(t.Context(), resolverWith(t, rcode), "lab.example"); d.Secure() || (err == nil) != denies {
			t.Errorf("%s: got %v, %v", dns.RcodeToString[rcode], d, err)
		}
	}
}
