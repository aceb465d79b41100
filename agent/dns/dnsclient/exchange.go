package dnsclient

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"net"
	"slices"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// MaxUDP is the largest UDP response that is accepted untruncated, in octets.
const MaxUDP = 4096

const headerSize = 12

var (
	errQuery  = errors.New("not a query with one question")
	errAnswer = errors.New("the answer does not match the question")
)

// Exchange sends a single-question query to a server (host:port) over "udp" or "tcp", with a random ID and from a new port. The response
// keeps that ID. Over UDP, unrelated messages are ignored and responses above [MaxUDP] are truncated with [Cut]. If ctx ends, its error is
// returned.
func Exchange(ctx context.Context, network, server string, query []byte) ([]byte, error) {
	key, question := zone.Key(query)
	if key == "" {
		return nil, errQuery
	}
	conn, err := new(net.Dialer).DialContext(ctx, network, server)
	if err != nil {
		return nil, err
	}
	// Closing interrupts a blocked read or write.
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	defer func() { _ = conn.Close() }()
	own := slices.Clone(query)
	rand.Read(own[:2])
	answer, err := exchange(&dns.Conn{Conn: conn, UDPSize: MaxUDP + 1}, network != "tcp", own, headerSize+question)
	if err != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	return answer, nil
}

// exchange sends the query and reads until it gets the matching response. end is the offset at which the query's question ends.
func exchange(conn *dns.Conn, udp bool, query []byte, end int) ([]byte, error) {
	if _, err := conn.Write(query); err != nil {
		return nil, err
	}
	for {
		switch answer, err := conn.ReadMsgHeader(nil); {
		// A message too short for a header (ErrShortRead) is handled by the next case, like any unrelated message.
		case err != nil && !errors.Is(err, dns.ErrShortRead):
			return nil, err
		case !isResponseTo(answer, query, end):
			if !udp {
				return nil, errAnswer
			}
		case udp && len(answer) > MaxUDP:
			return Cut(answer, query), nil
		default:
			return answer, nil
		}
	}
}

// Cut returns an empty response with TC set, to replace an answer that is too large for UDP. The query must be valid for [Exchange]. AA and
// RA are kept, because some resolvers treat an empty response without either as a referral.
func Cut(answer, query []byte) []byte {
	const aa, tc, ra = 0x04, 0x02, 0x80
	out := zone.Failure(nil, query, zone.Success)
	out[2] |= answer[2]&aa | tc
	out[3] |= answer[3] & ra
	return out
}

// isResponseTo reports whether a response matches a query's ID, opcode and question, ignoring ASCII case only (RFC 4343). The
// question ends at offset end.
func isResponseTo(answer, query []byte, end int) bool {
	if len(answer) < end {
		return false
	}
	sameID := answer[0] == query[0] && answer[1] == query[1]
	isResponse := answer[2]&0x80 != 0 && answer[2]&0x78 == 0 // QR is set, and the opcode is QUERY.
	hasOneQuestion := answer[4] == 0 && answer[5] == 1
	if !sameID || !isResponse || !hasOneQuestion {
		return false
	}
	return slices.EqualFunc(answer[headerSize:end], query[headerSize:end], func(a, b byte) bool { return lower(a) == lower(b) })
}

func lower(c byte) byte {
	if 'A' <= c && c <= 'Z' {
		return c + ('a' - 'A')
	}
	return c
}
