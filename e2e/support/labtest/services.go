//go:build linux

package labtest

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/internal/machine/ntp"
	"github.com/provisionr/provisionr/server/provider/host/archive"
	"github.com/provisionr/provisionr/server/provider/host/rootfs"
)

// AddRecord publishes a DNS record of any type. It is written as in a zone file, such as "time.example.com. A 10.214.7.253".
func (l *Lab) AddRecord(text string) {
	l.t.Helper()
	record, err := dns.NewRR(text)
	l.check(err)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = dns.Dedup(append(l.records, record), nil)
}

// serveDNS acts as the upstream resolver of the test's machines, which have no internet access. It serves only the records from
// AddRecord, and never forwards a query.
func (l *Lab) serveDNS() (stop func()) {
	udp, tcp := listen(l, net.ListenPacket, "udp4", "53"), listen(l, net.Listen, "tcp4", "53")
	go dns.ActivateAndServe(nil, udp, dns.HandlerFunc(l.answer))
	go dns.ActivateAndServe(tcp, nil, dns.HandlerFunc(l.answer))
	return func() { udp.Close(); tcp.Close() }
}

func (l *Lab) answer(w dns.ResponseWriter, query *dns.Msg) {
	reply := new(dns.Msg).SetRcode(query, dns.RcodeNameError)
	reply.RecursionAvailable = true
	if query.IsEdns0() != nil {
		reply.SetEdns0(dns.DefaultMsgSize, false)
	}
	question := query.Question[0] // The server refuses queries that do not have exactly one.
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, record := range l.records {
		if !strings.EqualFold(record.Header().Name, question.Name) {
			continue
		}
		reply.Rcode = dns.RcodeSuccess
		if record.Header().Rrtype == question.Qtype {
			reply.Answer = append(reply.Answer, record)
		}
	}
	_ = w.WriteMsg(reply) // A client that gets no response retries.
}

// serveNTP serves this host's time under the names that Debian's chrony and systemd-timesyncd use by default.
func (l *Lab) serveNTP() (stop func()) {
	for n := range 4 {
		l.AddRecord(fmt.Sprintf("%d.debian.pool.ntp.org. A %s", n, l.address))
	}
	socket := listen(l, net.ListenPacket, "udp4", fmt.Sprint(ntp.Port))
	go new(ntp.Responder).Serve(l.t.Context(), socket)
	return func() { socket.Close() }
}

// serveMirror serves this host's package cache under the names in the apt sources of the machines' images.
func (l *Lab) serveMirror() (stop func()) {
	debian := archive.Open(archive.Config{})
	cache, err := debian.Proxy()
	l.check(err)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		r.URL.Scheme, r.URL.Host = "http", r.Host // The cache is a proxy, so it expects whole URLs.
		cache.ServeHTTP(w, r)
	})}
	ports := map[string]bool{}
	for _, source := range debian.Builder("", rootfs.Container(rootfs.Default())).Sources {
		name := source.URL.Hostname()
		if net.ParseIP(name) != nil {
			l.t.Fatalf("the lab can stand in only for a mirror that has a name, but this host's apt sources use the address %s", name)
		}
		l.AddRecord(name + ". A " + l.address)
		ports[cmp.Or(source.URL.Port(), "80")] = true
	}
	for port := range ports {
		go server.Serve(listen(l, net.Listen, "tcp4", port))
	}
	return func() { server.Close() }
}
