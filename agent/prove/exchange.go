package prove

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/provisionr/provisionr/agent/dns/dnsclient"
)

const (
	// exchangeTimeout bounds one query. A lost one is retried once.
	exchangeTimeout = 600 * time.Millisecond
	exchangeTries   = 2

	typeA    = uint16(dnsmessage.TypeA)
	typeAAAA = uint16(dnsmessage.TypeAAAA)
	typePTR  = uint16(dnsmessage.TypePTR)

	// TypeNS and TypeSOA are the record types that show whether a server resolves names, and whether it knows a domain.
	TypeNS  = uint16(dnsmessage.TypeNS)
	TypeSOA = uint16(dnsmessage.TypeSOA)
)

// ErrSilent means that a server did not respond.
var ErrSilent = errors.New("no answer")

// errServerFailure is a temporary failure, for example of a server that has just started.
var errServerFailure = errors.New("SERVFAIL")

// ErrNoSuchName means that the name does not exist.
var ErrNoSuchName = errors.New("NXDOMAIN")

// Response is what a name server makes of a question.
type Response int

// The responses of a name server.
const (
	// NoResponse means that it is silent, or that nothing listens.
	NoResponse Response = iota
	// Declined stands for an error such as REFUSED or SERVFAIL.
	Declined
	// Unknown and Known say whether the name exists.
	Unknown
	Known
)

// Ask puts one question to the name server at host:port.
func (p *Prover) Ask(ctx context.Context, server, name string, kind uint16) Response {
	switch _, err := p.Exchange(ctx, server, name, kind); {
	case err == nil:
		return Known
	case errors.Is(err, ErrNoSuchName):
		return Unknown
	case errors.Is(err, ErrSilent):
		return NoResponse
	}
	return Declined
}

// exchange queries one server and returns the data of the answers, sorted. The error wraps ErrSilent if there was no response.
func exchange(ctx context.Context, server, name string, kind uint16) ([]string, error) {
	owner, err := dnsmessage.NewName(strings.TrimSuffix(name, ".") + ".")
	if err != nil {
		return nil, fmt.Errorf("cannot ask for %s: %w", name, err)
	}
	query, err := (&dnsmessage.Message{
		Header:    dnsmessage.Header{RecursionDesired: true},
		Questions: []dnsmessage.Question{{Name: owner, Type: dnsmessage.Type(kind), Class: dnsmessage.ClassINET}},
	}).Pack()
	if err != nil {
		return nil, fmt.Errorf("cannot ask for %s: %w", name, err)
	}
	var answer *dnsmessage.Message
	for range exchangeTries {
		if answer, err = roundTrip(ctx, "udp", server, query); err == nil && answer.Truncated {
			answer, err = roundTrip(ctx, "tcp", server, query)
		}
		if err == nil {
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSilent, err)
	}
	switch answer.RCode {
	case dnsmessage.RCodeSuccess:
	case dnsmessage.RCodeServerFailure:
		return nil, errServerFailure
	case dnsmessage.RCodeNameError:
		return nil, ErrNoSuchName
	default:
		return nil, errors.New(codeText(answer.RCode))
	}
	var data []string
	for _, r := range answer.Answers {
		switch body := r.Body.(type) {
		case *dnsmessage.AResource:
			data = append(data, netip.AddrFrom4(body.A).String())
		case *dnsmessage.AAAAResource:
			data = append(data, netip.AddrFrom16(body.AAAA).String())
		case *dnsmessage.PTRResource:
			data = append(data, strings.ToLower(strings.TrimSuffix(body.PTR.String(), ".")))
		}
	}
	slices.Sort(data)
	return data, nil
}

// roundTrip sends one query and waits for its answer.
func roundTrip(ctx context.Context, network, server string, query []byte) (*dnsmessage.Message, error) {
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	octets, err := dnsclient.Exchange(ctx, network, server, query)
	if err != nil {
		return nil, err
	}
	answer := new(dnsmessage.Message)
	return answer, answer.Unpack(octets)
}

// codeText names a response code as dig(1) does.
func codeText(code dnsmessage.RCode) string {
	switch code {
	case dnsmessage.RCodeFormatError:
		return "FORMERR"
	case dnsmessage.RCodeNotImplemented:
		return "NOTIMP"
	case dnsmessage.RCodeRefused:
		return "REFUSED"
	}
	return fmt.Sprintf("RCODE%d", code)
}
