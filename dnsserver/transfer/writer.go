package transfer

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/internal/wire"
	"github.com/provisionr/provisionr/dnsserver/zone"
)

// messageSize is the target size of a transfer's records in one message, in octets before compression. A larger record gets a message
// of its own.
const messageSize = 32 << 10

var errTooLarge = errors.New("a record does not fit a message with its signature")

func toRR(r zone.Record) dns.RR { return wire.RR(r.Name, uint16(r.Type), r.TTL, r.Data) }

// sizeOf returns the size of an uncompressed record, in octets.
func sizeOf(r zone.Record) int { return len(r.Name) + 1 + wire.Fixed + len(r.Data) }

// packMessage packs one message of a zone transfer. Only the transfer's first message has an OPT record.
func (r *request) packMessage(records []dns.RR, first bool) ([]byte, error) {
	m := new(dns.Msg)
	// Start from an empty NOERROR response that repeats the question.
	if err := m.Unpack(r.q.Refuse(nil, zone.Success, &zone.Reply{Max: zone.MaxMessage})); err != nil {
		return nil, err
	}
	m.Authoritative, m.Compress, m.Answer = true, true, records
	if !first || !r.q.EDNS() {
		m.Extra = nil
		return m.Pack()
	}
	msg, err := m.Pack()
	return zone.WithOptions(msg, r.options), err
}

// transferStats counts what a transfer has sent.
type transferStats struct{ records, octets, messages int }

// stream packs records into messages, signs and sends them.
func (r *request) stream(ctx context.Context, records iter.Seq[zone.Record]) (n transferStats, err error) {
	var pending []dns.RR
	size := 0
	flush := func() error {
		msg, err := r.packMessage(pending, n.messages == 0)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		if len(msg) > r.sizeLimit() {
			return errTooLarge
		}
		msg = r.session.Sign(msg, time.Now())
		n.records += len(pending)
		n.octets += len(msg)
		n.messages++
		pending, size = pending[:0], 0
		return r.send(msg)
	}
	for record := range records {
		if size > 0 && size+sizeOf(record) > messageSize {
			if err := flush(); err != nil {
				return n, err
			}
		}
		pending = append(pending, toRR(record))
		size += sizeOf(record)
	}
	err = flush()
	return n, err
}
