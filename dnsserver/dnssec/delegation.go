package dnssec

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/miekg/dns"
)

// A Delegation is the set of DS records that a parent zone has for its child. Validating resolvers reject the child unless the set is
// empty, or names one of the child's keys.
type Delegation struct {
	// TTL is how long resolvers may keep the set.
	TTL time.Duration
	// DS has the data of each record (RFC 4034 section 5.1).
	DS [][]byte
}

// Secure reports whether the parent has any DS record.
func (d Delegation) Secure() bool { return len(d.DS) > 0 }

// Names reports whether the parent has a DS record for k. A parent that takes DNSKEY records chooses the type of digest itself.
func (d Delegation) Names(k *Key) bool {
	dnskey := dns.DNSKEY{
		Hdr: dns.RR_Header{Name: k.origin}, Flags: Flags, Protocol: protocol, Algorithm: Algorithm,
		PublicKey: base64.StdEncoding.EncodeToString(k.Public()),
	}
	return slices.ContainsFunc(d.DS, func(data []byte) bool {
		own := dnskey.ToDS(data[3])
		return own != nil && bytes.Equal(dataOfDS(own), data)
	})
}

func dataOfDS(ds *dns.DS) []byte {
	digest, _ := hex.DecodeString(ds.Digest) // The library has encoded it.
	return append([]byte{byte(ds.KeyTag >> 8), byte(ds.KeyTag), ds.Algorithm, ds.DigestType}, digest...)
}

// AskParent asks a recursive resolver, given as HOST:PORT, for a zone's delegation.
func AskParent(ctx context.Context, resolver, origin string) (Delegation, error) {
	// A DS set is small, but its signature need not be. TCP is never truncated, and cannot be spoofed from off the path.
	client := dns.Client{Net: "tcp", Timeout: 5 * time.Second}
	query := new(dns.Msg).SetQuestion(dns.Fqdn(origin), dns.TypeDS).SetEdns0(dns.DefaultMsgSize, true)
	response, _, err := client.ExchangeContext(ctx, query, resolver)
	if err != nil {
		return Delegation{}, err
	}
	if response.Rcode != dns.RcodeSuccess && response.Rcode != dns.RcodeNameError {
		return Delegation{}, fmt.Errorf("%s answers %s", resolver, dns.RcodeToString[response.Rcode])
	}
	var d Delegation
	for _, record := range response.Answer {
		switch record := record.(type) {
		case *dns.DS:
			d.DS = append(d.DS, dataOfDS(record))
			d.TTL = max(d.TTL, time.Duration(record.Hdr.Ttl)*time.Second)
		case *dns.RRSIG: // A cache counts the TTL down, but the signature has the parent's value.
			d.TTL = max(d.TTL, time.Duration(record.OrigTtl)*time.Second)
		}
	}
	return d, nil
}

// HostResolver returns the first resolver in /etc/resolv.conf as HOST:PORT, or else the C library's default.
func HostResolver() string {
	config, err := dns.ClientConfigFromFile("/etc/resolv.conf")
	if err != nil || len(config.Servers) == 0 {
		return "127.0.0.1:53"
	}
	return net.JoinHostPort(config.Servers[0], config.Port)
}
