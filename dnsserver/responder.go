package dnsserver

import (
	"net/netip"
	"time"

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
	// set, unix and secrets are fixed for a batch. client sent its latest query.
	set     *zone.Set
	unix    uint32
	secrets secrets
	client  client
	// trusted is true if the query's source is verified or in a known network.
	trusted bool
	query   *zone.Query
	reply   zone.Reply
	// options backs reply.Options.
	options [128]byte
	tally   tally
}

// client caches the state of a source, so that consecutive queries from it need only one lookup.
type client struct {
	addr  netip.Addr
	known bool
	// bucket is where the limiter counts its answers, accounts the counts of the batch.
	bucket   bucket
	accounts [kindSlow + 1]account
}

// refresh loads the current zones, time and cookie secrets.
func (r *responder) refresh(now time.Time) {
	r.set, r.unix, r.client.addr = r.s.set.Load(), uint32(now.Unix()), netip.Addr{}
	if r.s.cfg.Cookies != nil {
		r.secrets = r.s.cfg.Cookies()
	}
}

// respond appends the answer to a parsed message to dst, or returns the slow step that it needs. A truncated message is malformed.
func (r *responder) respond(dst []byte, query *zone.Query, verdict zone.Verdict, cut bool, from netip.Addr) ([]byte, step) {
	r.tally[statQueries]++
	r.query = query
	if verdict == zone.Drop {
		r.tally[statIgnored]++
		return dst, stepDone
	}
	if from != r.client.addr {
		r.closeAccounts()
		r.client.addr, r.client.known, r.client.bucket = from, r.s.known(from), r.s.limiter.bucket(from)
	}
	genuine := r.prepareReply()
	switch {
	case cut:
		return r.fail(dst, zone.FormatError), stepDone
	case verdict == zone.Fail:
		return r.fail(dst, r.failure(genuine)), stepDone
	case r.set == nil:
		return r.explain(dst, zone.ServerFailure, errorNotReady), stepDone
	case verdict == zone.Special:
		return r.special(dst)
	}
	start := len(dst)
	dst, outcome := r.set.Answer(dst, r.query, &r.reply)
	k := kindPositive
	switch outcome {
	case zone.Positive:
		r.tally[statPositive]++
	case zone.Truncated:
		r.tally[statTruncated]++
	case zone.NoData:
		r.tally[statNoData]++
		k = kindNoData
	case zone.NoName:
		r.tally[statNameError]++
		k = kindNameError
	case zone.Sign:
		return r.online(dst)
	default:
		return r.foreign(dst)
	}
	return r.limit(dst, start, k), stepDone
}

// permit counts an answer to the source of the query.
func (r *responder) permit(k kind) permit {
	if r.s.limiter == nil {
		return permitAnswer
	}
	a := &r.client.accounts[k]
	if a.entry == nil {
		*a = r.s.limiter.open(r.client.bucket, k, r.unix)
	}
	return r.s.limiter.charge(a)
}

// closeAccounts reports all answers so far to the rate limiter.
func (r *responder) closeAccounts() {
	for i := range r.client.accounts {
		r.client.accounts[i].close()
	}
}

// prepareReply decides whether the source is trusted, and sets the answer's size limit and options. It reports whether the query has a
// valid server cookie.
func (r *responder) prepareReply() (genuine bool) {
	options := r.options[:0]
	if cookie := r.query.Cookie(); cookie != nil && r.hasCookies() {
		var fresh bool
		genuine, fresh = r.secrets.check(cookie, r.client.addr, r.unix)
		options = appendOption(options, zone.OptionCookie, clientCookie+serverCookie)
		if fresh {
			options = append(options, cookie...)
		} else {
			options = r.secrets.appendCookie(options, cookie, r.client.addr, r.unix)
		}
	}
	if genuine {
		r.tally[statCookies]++
	}
	r.trusted = r.tcp || genuine || r.client.known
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
		return r.explain(dst, zone.Refused, errorNotAuthoritative), stepDone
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
	return r.explain(dst, zone.Refused, errorProhibited), stepDone
}

// online handles a query that needs signing. That is expensive, so unknown sources are rate limited even if they are verified.
func (r *responder) online(dst []byte) ([]byte, step) {
	if r.s.cfg.Online == nil {
		return r.fail(dst, zone.ServerFailure), stepDone
	}
	if r.trusted && !r.client.known && r.permit(kindSlow) != permitAnswer {
		r.tally[statLimited]++
		return r.fail(dst, zone.ServerFailure), stepDone
	}
	return r.slow(dst, stepOnline)
}

// slow applies the rate limit before an expensive step.
func (r *responder) slow(dst []byte, next step) ([]byte, step) {
	if !r.trusted {
		switch r.permit(kindSlow) {
		case permitNone:
			r.tally[statLimited]++
			return dst, stepDone
		case permitSlip:
			return r.slip(dst), stepDone
		}
	}
	r.tally[statDeferred]++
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
		r.tally[statRefused]++
	} else {
		r.tally[statFailed]++
	}
	start := len(dst)
	return r.limit(r.query.Refuse(dst, code, &r.reply), start, kindError)
}

// limit drops or truncates the answer at dst[start:] if its source exceeds the rate limit.
func (r *responder) limit(dst []byte, start int, k kind) []byte {
	if r.trusted {
		return dst
	}
	switch r.permit(k) {
	case permitNone:
		r.tally[statLimited]++
		return dst[:start]
	case permitSlip:
		return r.slip(dst[:start])
	}
	return dst
}

// slip makes a genuine client retry in a way that cannot be spoofed: with a server cookie (RFC 7873 section 5.2.3), or over TCP.
func (r *responder) slip(dst []byte) []byte {
	r.tally[statSlipped]++
	if r.query.Cookie() != nil && r.hasCookies() {
		return r.query.Refuse(dst, zone.BadCookie, &r.reply)
	}
	start := len(dst)
	dst = r.query.Refuse(dst, zone.Success, &r.reply)
	dst[start+2] |= flagTC
	return dst
}
