//go:build linux

package main

import (
	"errors"
	"fmt"

	"github.com/miekg/dns"
)

// header is the size of a DNS message header in bytes.
const header = 12

// errCut means that a response is shorter than a header.
var errCut = errors.New("it is cut")

// check parses answer and returns an error unless it is the correct, complete and authoritative response to the benchmark query q.
func check(q *query, answer []byte) error {
	var asked, m dns.Msg
	if err := errors.Join(asked.Unpack(q.packet), m.Unpack(answer)); err != nil {
		return err
	}
	right := false
	// The empty cases reject the answer by leaving right false.
	switch {
	case !m.Response || !m.Authoritative || m.Truncated || m.IsEdns0() == nil || len(m.Question) != 1 || m.Question[0] != asked.Question[0]:
	case q.kind == missing:
		right = m.Rcode == dns.RcodeNameError && len(m.Answer) == 0 && len(m.Ns) > 0 && m.Ns[0].Header().Rrtype == dns.TypeSOA
	case m.Rcode != dns.RcodeSuccess || len(m.Answer) != 1:
	case q.kind == addressOf:
		a, ok := m.Answer[0].(*dns.A)
		right = ok && a.A.Equal(address(q.host).AsSlice())
	default:
		ptr, ok := m.Answer[0].(*dns.PTR)
		right = ok && ptr.Ptr == dns.Fqdn(hostName(q.host))
	}
	if !right {
		return fmt.Errorf("not the whole, authoritative answer about %s:\n%s", hostName(q.host), &m)
	}
	return nil
}
