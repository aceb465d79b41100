//go:build machine

package guests

import (
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/internal/machine/ntp"
)

const (
	// packageProxy is an HTTP proxy that leads only to the mirror.
	packageProxy = internetAddress + ":3142"
	// wrongClockAddress has a time server that is a minute ahead.
	wrongClockAddress = "198.51.100.9"
)

// startInternet starts the fake public services that a Debian guest needs in the test's isolated network: DNS, NTP and a package
// mirror.
func (w *testEnv) startInternet() {
	w.addAddress(internetAddress)
	w.addAddress(wrongClockAddress)
	w.addName("mirror.example.org", internetAddress)
	w.makeMirror()
	files := http.StripPrefix("/debian", http.FileServer(http.Dir(w.mirror())))
	w.serve(packageProxy, files)
	w.serve(internetAddress+":80", http.HandlerFunc(func(response http.ResponseWriter, r *http.Request) {
		address, _, _ := net.SplitHostPort(r.RemoteAddr)
		if g := w.guestAt(address); g != nil {
			g.record("mirror: %s", r.URL)
		}
		files.ServeHTTP(response, r)
	}))
}

// addAddress gives the namespace an address that answers DNS and NTP.
func (w *testEnv) addAddress(address string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.addresses[address] {
		return
	}
	w.addresses[address] = true
	w.must(addLoopbackAddress(netip.MustParseAddr(address)))
	clock, err := net.ListenPacket("udp4", address+":123")
	w.must(err)
	udp, err := net.ListenPacket("udp4", address+":53")
	w.must(err)
	tcp, err := net.Listen("tcp4", address+":53")
	w.must(err)
	w.t.Cleanup(func() { clock.Close(); udp.Close(); tcp.Close() })
	var timeServer ntp.Responder
	if address == wrongClockAddress {
		timeServer.Offset = time.Minute
	}
	go timeServer.Serve(w.t.Context(), clock)
	go dns.ActivateAndServe(nil, udp, dns.HandlerFunc(w.answerName))
	go dns.ActivateAndServe(tcp, nil, dns.HandlerFunc(w.answerName))
}

// addName publishes a name to the guests of all clouds.
func (w *testEnv) addName(name, address string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.names[name] = address
}

// resolve returns the address that a name has for a client, or "".
func (w *testEnv) resolve(client, name string) string {
	if g := w.guestAt(client); g != nil && g.cloud.Names[name] != "" {
		return g.cloud.Names[name]
	}
	if strings.HasSuffix("."+name, ".pool.ntp.org") {
		return internetAddress
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.names[name]
}

func (w *testEnv) answerName(response dns.ResponseWriter, query *dns.Msg) {
	reply := new(dns.Msg).SetReply(query)
	reply.RecursionAvailable = true
	if query.IsEdns0() != nil {
		reply.SetEdns0(dns.DefaultMsgSize, false)
	}
	question := query.Question[0] // The server refuses queries that do not have exactly one.
	header := dns.RR_Header{Name: question.Name, Rrtype: question.Qtype, Class: dns.ClassINET, Ttl: 60}
	client, _, _ := net.SplitHostPort(response.RemoteAddr().String())
	address := w.resolve(client, strings.ToLower(strings.TrimSuffix(question.Name, ".")))
	switch {
	case question.Name == "." && question.Qtype == dns.TypeNS:
		reply.Answer = []dns.RR{&dns.NS{Hdr: header, Ns: "a.root-servers.net."}}
	case address == "":
		reply.Rcode = dns.RcodeNameError
	case question.Qtype == dns.TypeA:
		reply.Answer = []dns.RR{&dns.A{Hdr: header, A: net.ParseIP(address)}}
	}
	_ = response.WriteMsg(reply) // A client that gets no answer asks again.
}
