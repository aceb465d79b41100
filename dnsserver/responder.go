package dnsserver

import (
	"net/netip"
	"time"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// amplification bounds a UDP answer to a possibly spoofed source, as a multiple of the query's size.
const amplification = 3

const flagTC = 0x02

// step is what is left to do for a query.
type step uint8

const (
	// stepDone: it has its answer, or gets none.
	stepDone step = iota
	stepFallback
	stepSpecial
	stepOnline
)

// responder answers the queries that one goroutine reads. It does not allocate.
type responder struct {
	s   *Server
	tcp bool
	// set, unix and secrets are fixed for a batch.
	set     *zone.Set
	unix    uint32
	secrets secrets
	// from sent the query. It is known if its network is, and trusted if it is known or verified.
	from           netip.Addr
	known, trusted bool
	query          zone.Query
	reply          zone.Reply
	// options backs reply.Options.
	options [128]byte
	tally   Stats
}

// refresh loads the current zones, time and cookie secrets.
func (r *responder) refresh(now time.Time) {
	r.set, r.unix = r.s.set.Load(), uint32(now.Unix())
	if r.s.cfg.Cookies != nil {
		r.secrets = r.s.cfg.Cookies()
	}
}

// respond appends the answer to a message to dst, or returns the slow step that it needs. A truncated message is malformed.
func (r *responder) respond(dst, msg []byte, cut bool, from netip.Addr) ([]byte, step) {
	r.tally.Queries++
	verdict := zone.Parse(msg, &r.query)
	if verdict == zone.Drop {
		r.tally.Ignored++
		return dst, stepDone
	}
	r.from, r.known = from, r.s.known(from)
	genuine := r.prepareReply()
	switch {
	case cut:
		return r.fail(dst, zone.FormatError), stepDone
	case verdict == zone.Fail:
		return r.fail(dst, r.failure(genuine)), stepDone
	case r.set == nil:
		return r.explain(dst, zone.ServerFailure, dns.ExtendedErrorCodeNotReady), stepDone
	case verdict == zone.Special:
		return r.special(dst)
	}
	start := len(dst)
	dst, outcome := r.set.Answer(dst, &r.query, &r.reply)
	k := kindPositive
	switch outcome {
	case zone.Positive:
		r.tally.Positive++
	case zone.Truncated:
		r.tally.Truncated++
	case zone.NoData:
		r.tally.NoData++
		k = kindNoData
	case zone.NoName:
		r.tally.NameError++
		k = kindNameError
	case zone.Sign:
		return r.online(dst)
	default:
		return r.foreign(dst)
	}
	return r.limit(dst, start, k), stepDone
}

// prepareReply decides whether the source is trusted, and sets the answer's size limit and options. It reports whether the query has a
// valid server cookie.
func (r *responder) prepareReply() (genuine bool) {
	options := r.options[:0]
	if cookie := r.query.Cookie(); cookie != nil && r.hasCookies() {
		var fresh bool
		genuine, fresh = r.secrets.check(cookie, r.from, r.unix)
		options = appendOption(options, zone.OptionCookie, clientCookie+serverCookie)
		if fresh {
			options = append(options, cookie...)
		} else {
			options = r.secrets.appendCookie(options, cookie, r.from, r.unix)
		}
	}
	if genuine {
		r.tally.Cookies++
	}
	r.trusted = r.tcp || genuine || r.known
	switch {
	case r.tcp:
		r.reply.Max = zone.MaxMessage
		if r.query.EDNS() {
			options = appendKeepalive(options, r.s.cfg.IdleTimeout)
		}
	default:
		r.reply.Max = min(r.query.Size(), zone.MaxUDP)
	}
	size := r.query.Len()
	if !r.trusted {
		r.reply.Max = min(r.reply.Max, amplification*size)
	}
	// The NSID is optional, and must not displace the answer.
	if id := r.s.cfg.ID; id != "" && r.query.NSID() && (r.trusted || len(options)+optionHeader+len(id) <= size) {
		options = append(appendOption(options, zone.OptionNSID, len(id)), id...)
	}
	r.reply.Options = options
	return genuine
}

func (r *responder) hasCookies() bool { return r.secrets[0] != [16]byte{} }

// failure returns the code of a query that needs no look-up.
func (r *responder) failure(genuine bool) zone.Rcode {
	code := r.query.Code()
	// Without a question, the cookie is what is asked for (RFC 7873 section 5.4).
	switch {
	case code != zone.Success:
		return code
	case !r.hasCookies():
		return zone.FormatError
	case len(r.query.Cookie()) > clientCookie && !genuine:
		return zone.BadCookie
	}
	return zone.Success
}

// foreign handles a name outside all zones.
func (r *responder) foreign(dst []byte) ([]byte, step) {
	if r.s.cfg.Fallback == nil {
		return r.explain(dst, zone.Refused, dns.ExtendedErrorCodeNotAuthoritative), stepDone
	}
	return r.slow(dst, stepFallback)
}

// special handles transfers, NOTIFY and TSIG-signed messages.
func (r *responder) special(dst []byte) ([]byte, step) {
	switch {
	case r.s.cfg.Special != nil:
		return r.slow(dst, stepSpecial)
	case r.query.Opcode() == zone.OpcodeNotify:
		return r.fail(dst, zone.NotImplemented), stepDone
	}
	return r.explain(dst, zone.Refused, dns.ExtendedErrorCodeProhibited), stepDone
}

// online handles a query that needs signing. That is expensive, so unknown sources are rate limited even if they are verified.
func (r *responder) online(dst []byte) ([]byte, step) {
	if r.s.cfg.Online == nil {
		return r.fail(dst, zone.ServerFailure), stepDone
	}
	if r.trusted && !r.known && r.s.limiter.permit(r.from, kindSlow, r.unix) != permitAnswer {
		r.tally.Limited++
		return r.fail(dst, zone.ServerFailure), stepDone
	}
	return r.slow(dst, stepOnline)
}

// slow applies the rate limit before an expensive step.
func (r *responder) slow(dst []byte, next step) ([]byte, step) {
	if dst, limited := r.limited(dst, kindSlow); limited {
		return dst, stepDone
	}
	r.tally.Deferred++
	return dst, next
}

// explain answers with a code and an extended error.
func (r *responder) explain(dst []byte, code zone.Rcode, extended uint16) []byte {
	r.reply.Options = appendError(r.reply.Options, extended)
	return r.fail(dst, code)
}

// fail answers with a code alone.
func (r *responder) fail(dst []byte, code zone.Rcode) []byte {
	if code == zone.Refused {
		r.tally.Refused++
	} else {
		r.tally.Failed++
	}
	start := len(dst)
	return r.limit(r.query.Refuse(dst, code, &r.reply), start, kindError)
}

// limit drops or truncates the answer at dst[start:] if its source exceeds the rate limit.
func (r *responder) limit(dst []byte, start int, k kind) []byte {
	if instead, limited := r.limited(dst[:start], k); limited {
		return instead
	}
	return dst
}

// limited counts an answer and reports whether it exceeds the rate limit. If so, it may append one that makes a genuine client retry in
// a way that cannot be spoofed: with a server cookie (RFC 7873 section 5.2.3), or over TCP.
func (r *responder) limited(dst []byte, k kind) ([]byte, bool) {
	if r.trusted {
		return dst, false
	}
	switch r.s.limiter.permit(r.from, k, r.unix) {
	case permitAnswer:
		return dst, false
	case permitNone:
		r.tally.Limited++
		return dst, true
	}
	r.tally.Slipped++
	if r.query.Cookie() != nil && r.hasCookies() {
		return r.query.Refuse(dst, zone.BadCookie, &r.reply), true
	}
	return truncated(dst, &r.query, &r.reply), true
}

// truncated appends an answer of nothing but TC.
func truncated(dst []byte, q *zone.Query, reply *zone.Reply) []byte {
	start := len(dst)
	dst = q.Refuse(dst, zone.Success, reply)
	dst[start+2] |= flagTC
	return dst
}
