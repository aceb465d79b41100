package transfer

import (
	"context"
	"iter"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/internal/wire"
	"github.com/provisionr/provisionr/dnsserver/tsig"
	"github.com/provisionr/provisionr/dnsserver/zone"
)

// Extended errors (RFC 8914 section 4) as EDNS options.
var (
	edeProhibited       = []byte{0, 15, 0, 2, 0, 18}
	edeNotAuthoritative = []byte{0, 15, 0, 2, 0, 20}
)

// request is the state for answering one zone transfer request, NOTIFY or TSIG-signed query.
type request struct {
	server *Server
	set    *zone.Set
	from   netip.AddrPort
	tcp    bool
	// options are the server's encoded EDNS options for the answer's OPT record.
	options []byte
	send    func(msg []byte) error

	q zone.Query
	// query is the message without its TSIG record. zone is the zone that contains the queried name, or nil.
	query []byte
	zone  *zone.Zone
	// session signs the answer; it is nil where the query was not signed.
	session *tsig.Session
}

// answer verifies the query's TSIG signature and sends the response. Without a signature, only ordinary queries are answered.
func (r *request) answer(ctx context.Context, query []byte) error {
	r.query = query
	verdict := zone.Parse(query, &r.q)
	switch {
	case verdict == zone.Drop:
		return nil
	case verdict == zone.Fail:
		return r.refuse(r.q.Code(), nil)
	// The message is an ordinary query without a signature.
	case verdict == zone.Ask:
		return r.answerQuestion(ctx)
	// The message is a transfer request or NOTIFY without a signature.
	case !r.q.Signed():
		return r.refuse(zone.Refused, edeProhibited)
	}
	r.zone = r.set.Zone(&r.q)
	var keys []tsig.Key
	if r.zone != nil {
		keys = r.server.cfg.Policy(r.zone.Origin()).Keys
	}
	stripped, session, err := tsig.Verify(keys, query, time.Now())
	if err != nil {
		return r.refuse(zone.FormatError, nil)
	}
	r.query, r.session = stripped, session
	verdict = zone.Parse(stripped, &r.q)
	if code := session.Code(); code != tsig.OK {
		r.server.cfg.Logger.DebugContext(ctx, "dns query with a bad signature", "from", r.from, "error", code.String())
		// The code for a TSIG error is NOTAUTH (RFC 8945 section 5.2).
		return r.refuse(zone.NotAuthoritative, nil)
	}
	switch {
	case verdict == zone.Fail:
		return r.refuse(r.q.Code(), nil)
	case verdict == zone.Ask:
		return r.answerQuestion(ctx)
	case r.isTransfer():
		return r.transfer(ctx)
	}
	return r.refuse(zone.Refused, edeProhibited) // A primary accepts no NOTIFY.
}

func (r *request) isTransfer() bool {
	return r.q.Opcode() == zone.OpcodeQuery && (r.q.Type() == zone.TypeAXFR || r.q.Type() == zone.TypeIXFR)
}

// sizeLimit returns the answer's size limit in octets, excluding the TSIG record.
func (r *request) sizeLimit() int {
	limit := zone.MaxMessage
	if !r.tcp {
		limit = min(r.q.Size(), zone.MaxUDP)
	}
	if r.session != nil {
		limit -= r.session.Overhead()
	}
	return limit
}

// refuse sends a response with the given code and extra EDNS options, and no records.
func (r *request) refuse(code zone.Rcode, options []byte) error {
	return r.reply(r.q.Refuse(nil, code, &zone.Reply{Max: r.sizeLimit(), Options: slices.Concat(r.options, options)}))
}

// reply sends a single-message answer. One that exceeds the client's UDP limit is truncated, so that it retries over TCP.
func (r *request) reply(msg []byte) error {
	// There is no response to send.
	if len(msg) < wire.Header {
		return nil
	}
	if len(msg) > r.sizeLimit() {
		msg = r.truncatedResponse()
	}
	if r.session == nil {
		return r.send(msg)
	}
	// send may have a lower UDP size limit than the client. In that case, retry with a truncated response.
	retrySession := *r.session // A retry must not chain to the MAC of an unsent message.
	err := r.send(r.session.Sign(msg, time.Now()))
	if err != nil && !r.tcp && retrySession.Code() == tsig.OK {
		err = r.send(retrySession.Sign(r.truncatedResponse(), time.Now()))
	}
	return err
}

// truncatedResponse returns an empty response with the TC flag set.
func (r *request) truncatedResponse() []byte {
	const flagTC = 0x02
	msg := r.q.Refuse(nil, zone.Success, &zone.Reply{Max: r.sizeLimit(), Options: r.options})
	msg[2] |= flagTC
	return msg
}

// answerQuestion answers an ordinary query, such as a secondary's query for the SOA record.
func (r *request) answerQuestion(ctx context.Context) error {
	msg, outcome := r.set.Answer(nil, &r.q, &zone.Reply{Max: r.sizeLimit(), Options: r.options})
	switch outcome {
	// The server is not authoritative for the name.
	case zone.Foreign:
		return r.refuse(zone.Refused, edeNotAuthoritative)
	// The answer needs DNSSEC signatures that are made at query time.
	case zone.Sign:
		if r.server.cfg.Online == nil {
			return r.refuse(zone.ServerFailure, nil)
		}
		msg = zone.WithOptions(r.server.cfg.Online(ctx, r.set, r.query, r.tcp), r.options)
	}
	return r.reply(msg)
}

// transfer answers an authenticated AXFR or IXFR.
func (r *request) transfer(ctx context.Context) error {
	z, incremental := r.zone, r.q.Type() == zone.TypeIXFR
	var serial uint32
	switch {
	// A transfer must name the origin of a zone, not a name inside it.
	case z == nil || zone.Labels(r.q.Name()) != dns.CountLabel(z.Origin()):
		return r.refuse(zone.NotAuthoritative, nil)
	// The zone is signed at query time, which a secondary cannot do.
	case z.Mode() == zone.Online:
		return r.refuse(zone.Refused, edeProhibited)
	case !r.tcp && !incremental: // AXFR is not defined over UDP (RFC 5936 section 4.2).
		return r.refuse(zone.FormatError, nil)
	}
	if incremental {
		var ok bool
		if serial, ok = requestSerial(r.query); !ok {
			return r.refuse(zone.FormatError, nil)
		}
	}
	// A response with only the SOA record means that the client is up to date or, over UDP, that it must use TCP (RFC 1995 section 2).
	upToDate := z.Serial() == serial || serialNewer(serial, z.Serial())
	if incremental && (upToDate || !r.tcp) {
		msg, err := r.packMessage([]dns.RR{toRR(z.SOA())}, true)
		if err != nil {
			return err
		}
		return r.reply(msg)
	}
	select {
	case r.server.transferSemaphore <- struct{}{}:
		defer func() { <-r.server.transferSemaphore }()
	case <-ctx.Done():
		return ctx.Err()
	}
	start, kind, records := time.Now(), "AXFR", axfrRecords(z)
	if incremental {
		// The whole zone is sent if the changes are unknown or no shorter.
		if deltas, size, ok := r.server.journal(z.Origin()).between(serial, z.Serial()); ok && zoneLargerThan(z, size) {
			kind, records = "IXFR", ixfrRecords(z, deltas)
		}
	}
	n, err := r.stream(ctx, records)
	log := r.server.cfg.Logger.With("zone", z.Origin(), "secondary", r.from, "key", r.session.Key().Name(), "kind", kind, "serial", z.Serial())
	if err != nil {
		log.WarnContext(ctx, "zone transfer broke off", "error", err)
		return err
	}
	level := slog.LevelInfo
	if kind == "IXFR" {
		level = slog.LevelDebug // An IXFR happens every second while machines are added or removed.
	}
	log.Log(ctx, level, "zone transferred", "records", n.records, "octets", n.octets, "messages", n.messages, "duration", time.Since(start))
	return nil
}

// requestSerial returns the serial of the SOA in an IXFR query's authority section (RFC 1995 section 3).
func requestSerial(query []byte) (uint32, bool) {
	var m dns.Msg
	if m.Unpack(query) != nil || len(m.Answer) != 0 || len(m.Ns) != 1 {
		return 0, false
	}
	// Package dns accepts incomplete SOA data. Complete data has at least two one-octet names and five 32-bit numbers.
	soa, ok := m.Ns[0].(*dns.SOA)
	if !ok || soa.Hdr.Class != dns.ClassINET || soa.Hdr.Rdlength < 2+5*4 {
		return 0, false
	}
	return soa.Serial, true
}

// axfrRecords yields the records of a full transfer (RFC 5936 section 2.2).
func axfrRecords(z *zone.Zone) iter.Seq[zone.Record] {
	return func(yield func(zone.Record) bool) {
		for r := range z.All() {
			if !yield(r) {
				return
			}
		}
		yield(z.SOA())
	}
}

// ixfrRecords yields the records of an incremental transfer (RFC 1995 section 4).
func ixfrRecords(z *zone.Zone, deltas []delta) iter.Seq[zone.Record] {
	records := []zone.Record{z.SOA()}
	for _, d := range deltas {
		records = append(records, d.records...)
	}
	return slices.Values(append(records, z.SOA()))
}

// zoneLargerThan reports whether the zone's records have more than size octets.
func zoneLargerThan(z *zone.Zone, size int) bool {
	for r := range z.All() {
		if size -= sizeOf(r); size < 0 {
			return true
		}
	}
	return false
}
