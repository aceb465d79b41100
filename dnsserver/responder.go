package dnsserver

import (
	"net/netip"
	"time"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// maxAmplification bounds a UDP answer to a possibly spoofed source, as a multiple of the query's size.
const maxAmplification = 3

const flagTC = 0x02

// step says which slow handler, if any, must still run for a query: Config.Fallback, Config.Special or Config.Online.
type step uint8

const (
	// stepDone means that the query has been answered or dropped.
	stepDone step = iota
	stepFallback
	stepSpecial
	stepOnline
)

// responder answers the queries that one goroutine reads. It does not allocate.
type responder struct {
	s   *Server
	tcp bool
	// set, unixTime and secrets are loaded once for each batch of queries.
	set      *zone.Set
	unixTime uint32
	secrets  cookieSecrets
	// from is the source of the current query.
	from netip.Addr
	// known is true if Config.Known accepts the source. trusted is true if the source is known, or has proven its address by using TCP
	// or a valid cookie.
	known, trusted bool
	query          zone.Query
	reply          zone.Reply
	// options backs reply.Options.
	options [128]byte
	stats   Stats
}

// refresh loads the current zones, time and cookie secrets.
func (r *responder) refresh(now time.Time) {
	r.set, r.unixTime = r.s.set.Load(), uint32(now.Unix())
	if r.s.cfg.Cookies != nil {
		r.secrets = r.s.cfg.Cookies()
	}
}

// respond appends the answer to msg to dst, or returns the slow step that must produce the answer. oversized means that msg did not fit
// the receive buffer, which is answered with FORMERR.
func (r *responder) respond(dst, msg []byte, oversized bool, from netip.Addr) ([]byte, step) {
	r.stats.Queries++
	verdict := zone.Parse(msg, &r.query)
	if verdict == zone.Drop {
		r.stats.Ignored++
		return dst, stepDone
	}
	r.from, r.known = from, r.s.known(from)
	validCookie := r.prepareReply()
	switch {
	case oversized:
		return r.fail(dst, zone.FormatError), stepDone
	case verdict == zone.Fail:
		return r.fail(dst, r.immediateRcode(validCookie)), stepDone
	// No zones have been loaded yet.
	case r.set == nil:
		return r.failWithExtendedError(dst, zone.ServerFailure, dns.ExtendedErrorCodeNotReady), stepDone
	case verdict == zone.Special:
		return r.handleSpecial(dst)
	}
	start := len(dst)
	dst, outcome := r.set.Answer(dst, &r.query, &r.reply)
	k := kindPositive
	switch outcome {
	case zone.Positive:
		r.stats.Positive++
	case zone.Truncated:
		r.stats.Truncated++
	case zone.NoData:
		r.stats.NoData++
		k = kindNoData
	case zone.NoName:
		r.stats.NameError++
		k = kindNameError
	case zone.Sign:
		return r.handleOnlineSigning(dst)
	default:
		return r.handleOutOfZone(dst)
	}
	return r.applyRateLimit(dst, start, k), stepDone
}

// prepareReply decides whether the source is trusted, and sets the answer's size limit and options. It reports whether the query has a
// valid server cookie.
func (r *responder) prepareReply() (validCookie bool) {
	options := r.options[:0]
	if cookie := r.query.Cookie(); cookie != nil && r.hasCookies() {
		var fresh bool
		validCookie, fresh = r.secrets.check(cookie, r.from, r.unixTime)
		options = appendOptionHeader(options, zone.OptionCookie, clientCookieLen+serverCookieLen)
		// Echo a server cookie that is still fresh. Otherwise issue a new one.
		if fresh {
			options = append(options, cookie...)
		} else {
			options = r.secrets.appendCookie(options, cookie, r.from, r.unixTime)
		}
	}
	if validCookie {
		r.stats.Cookies++
	}
	r.trusted = r.tcp || validCookie || r.known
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
		r.reply.Max = min(r.reply.Max, maxAmplification*size)
	}
	// The NSID is optional, and must not displace the answer.
	if id := r.s.cfg.ID; id != "" && r.query.NSID() {
		fits := len(options)+optionHeaderLen+len(id) <= size
		if r.trusted || fits {
			options = append(appendOptionHeader(options, zone.OptionNSID, len(id)), id...)
		}
	}
	r.reply.Options = options
	return validCookie
}

func (r *responder) hasCookies() bool { return r.secrets[0] != [16]byte{} }

// immediateRcode returns the response code for a query that is answered without a lookup.
func (r *responder) immediateRcode(validCookie bool) zone.Rcode {
	code := r.query.Code()
	// A code of Success here means that the query has no question and only requests a server cookie (RFC 7873 section 5.4).
	switch {
	case code != zone.Success:
		return code
	case !r.hasCookies():
		return zone.FormatError
	// The query includes a server cookie, but it is not valid.
	case len(r.query.Cookie()) > clientCookieLen && !validCookie:
		return zone.BadCookie
	}
	return zone.Success
}

// handleOutOfZone handles a name outside all zones.
func (r *responder) handleOutOfZone(dst []byte) ([]byte, step) {
	if r.s.cfg.Fallback == nil {
		return r.failWithExtendedError(dst, zone.Refused, dns.ExtendedErrorCodeNotAuthoritative), stepDone
	}
	return r.deferToStep(dst, stepFallback)
}

// handleSpecial handles transfers, NOTIFY and TSIG-signed messages.
func (r *responder) handleSpecial(dst []byte) ([]byte, step) {
	switch {
	case r.s.cfg.Special != nil:
		return r.deferToStep(dst, stepSpecial)
	case r.query.Opcode() == zone.OpcodeNotify:
		return r.fail(dst, zone.NotImplemented), stepDone
	}
	return r.failWithExtendedError(dst, zone.Refused, dns.ExtendedErrorCodeProhibited), stepDone
}

// handleOnlineSigning handles a query whose answer must be signed on demand. Signing is expensive, so unknown sources are rate limited even if they
// have proven their address.
func (r *responder) handleOnlineSigning(dst []byte) ([]byte, step) {
	if r.s.cfg.Online == nil {
		return r.fail(dst, zone.ServerFailure), stepDone
	}
	if r.trusted && !r.known && r.s.limiter.decide(r.from, kindSlow, r.unixTime) != limitAllow {
		r.stats.Limited++
		return r.fail(dst, zone.ServerFailure), stepDone
	}
	return r.deferToStep(dst, stepOnline)
}

// deferToStep returns next as the remaining step, unless the source has exceeded its rate limit for slow queries.
func (r *responder) deferToStep(dst []byte, next step) ([]byte, step) {
	if dst, limited := r.checkRateLimit(dst, kindSlow); limited {
		return dst, stepDone
	}
	r.stats.Deferred++
	return dst, next
}

// failWithExtendedError appends a response with a response code and an extended DNS error.
func (r *responder) failWithExtendedError(dst []byte, code zone.Rcode, extended uint16) []byte {
	r.reply.Options = appendError(r.reply.Options, extended)
	return r.fail(dst, code)
}

// fail appends a response that has a response code and no records.
func (r *responder) fail(dst []byte, code zone.Rcode) []byte {
	if code == zone.Refused {
		r.stats.Refused++
	} else {
		r.stats.Failed++
	}
	start := len(dst)
	return r.applyRateLimit(r.query.Refuse(dst, code, &r.reply), start, kindError)
}

// applyRateLimit drops or truncates the answer at dst[start:] if its source exceeds the rate limit.
func (r *responder) applyRateLimit(dst []byte, start int, k responseKind) []byte {
	if instead, limited := r.checkRateLimit(dst[:start], k); limited {
		return instead
	}
	return dst
}

// checkRateLimit counts an answer and reports whether it exceeds the rate limit. If so, it may append a minimal response that makes a real
// client retry in a way that cannot be spoofed: with a server cookie (RFC 7873 section 5.2.3), or over TCP.
func (r *responder) checkRateLimit(dst []byte, k responseKind) ([]byte, bool) {
	if r.trusted {
		return dst, false
	}
	switch r.s.limiter.decide(r.from, k, r.unixTime) {
	case limitAllow:
		return dst, false
	case limitDrop:
		r.stats.Limited++
		return dst, true
	}
	// The answer "slips": the source is over its limit, but gets the minimal response instead of none.
	r.stats.Slipped++
	if r.query.Cookie() != nil && r.hasCookies() {
		return r.query.Refuse(dst, zone.BadCookie, &r.reply), true
	}
	return appendTruncated(dst, &r.query, &r.reply), true
}

// appendTruncated appends an empty response with the TC flag set, which makes the client retry over TCP.
func appendTruncated(dst []byte, q *zone.Query, reply *zone.Reply) []byte {
	start := len(dst)
	dst = q.Refuse(dst, zone.Success, reply)
	dst[start+2] |= flagTC
	return dst
}
