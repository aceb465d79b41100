package dnssec

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/internal/wire"
	"github.com/provisionr/provisionr/dnsserver/zone"
)

// Fields of DNSKEY and DS records.
const (
	// Algorithm is ECDSA P-256 with SHA-256 (RFC 6605 section 2).
	Algorithm = 13
	// Flags sets Zone Key and Secure Entry Point (RFC 4034 section 2.1.1), because one key signs both keys and records.
	Flags = 257
	// PublicSize is the size of a public key, in octets: the point's coordinates (RFC 6605 section 4).
	PublicSize = 64
	protocol   = 3
)

// A marshalled private key is a format octet, the algorithm and the scalar.
const (
	keyFormat  = 1
	scalarSize = 32
	keySize    = 2 + scalarSize
)

// Key is a DNSSEC signing key of one zone. It is immutable.
type Key struct {
	origin string
	owner  []byte
	// dnskey and ds are the data of the key's records.
	dnskey, ds []byte
	private    *ecdsa.PrivateKey
	tag        uint16
}

// Generate creates a key for a zone. Its tag differs from all in taken, because tags identify a zone's keys.
func Generate(origin string, taken ...uint16) (*Key, error) {
	for {
		private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			return nil, fmt.Errorf("cannot generate a key for zone %s: %w", origin, err)
		}
		k, err := newKey(origin, private)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(taken, k.tag) {
			return k, nil
		}
	}
}

// Parse reads a key that Marshal wrote. Errors contain no key material.
func Parse(origin string, marshalled []byte) (*Key, error) {
	switch {
	case len(marshalled) != keySize:
		return nil, fmt.Errorf("cannot read the key of zone %s: %d octets, not %d", origin, len(marshalled), keySize)
	case marshalled[0] != keyFormat:
		return nil, fmt.Errorf("cannot read the key of zone %s: unknown format %d", origin, marshalled[0])
	case marshalled[1] != Algorithm:
		return nil, fmt.Errorf("cannot read the key of zone %s: unknown algorithm %d", origin, marshalled[1])
	}
	private, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), marshalled[2:])
	if err != nil {
		return nil, fmt.Errorf("cannot read the key of zone %s: not a P-256 private key", origin)
	}
	return newKey(origin, private)
}

// Public returns a key without a private part, from the bytes that [Key.Public] returns. Such a key can produce DNSKEY and DS records,
// but cannot sign.
func Public(origin string, public []byte) (*Key, error) {
	if len(public) != PublicSize {
		return nil, fmt.Errorf("cannot read the public key of zone %s: %d octets, not %d", origin, len(public), PublicSize)
	}
	// The leading octet marks an uncompressed point (SEC 1 section 2.3.3); the parser checks that it is on the curve.
	if _, err := ecdsa.ParseUncompressedPublicKey(elliptic.P256(), append([]byte{4}, public...)); err != nil {
		return nil, fmt.Errorf("cannot read the public key of zone %s: not a point of P-256", origin)
	}
	return keyFromParts(origin, public, nil)
}

func newKey(origin string, private *ecdsa.PrivateKey) (*Key, error) {
	point, err := private.PublicKey.Bytes()
	if err != nil {
		return nil, fmt.Errorf("cannot read the key of zone %s: %w", origin, err)
	}
	return keyFromParts(origin, point[1:], private)
}

func keyFromParts(origin string, public []byte, private *ecdsa.PrivateKey) (*Key, error) {
	owner, err := zone.AppendName(nil, origin)
	if err != nil {
		return nil, fmt.Errorf("cannot make a key for zone %q: %w", origin, err)
	}
	k := &Key{origin: zone.TextName(owner), owner: owner, private: private}
	rr := &dns.DNSKEY{
		Hdr: dns.RR_Header{Name: k.origin}, Flags: Flags, Protocol: protocol, Algorithm: Algorithm,
		PublicKey: base64.StdEncoding.EncodeToString(public),
	}
	k.tag, k.dnskey, k.ds = rr.KeyTag(), wire.Data(rr), wire.Data(rr.ToDS(dns.SHA256))
	return k, nil
}

// Marshal returns the unencrypted private key in the form that Parse reads. It fails for a public-only key.
func (k *Key) Marshal() ([]byte, error) {
	if k.private == nil {
		return nil, errors.New("cannot marshal a key without its private part")
	}
	scalar, err := k.private.Bytes()
	if err != nil {
		return nil, errors.New("cannot marshal a key: not a P-256 private key")
	}
	return append([]byte{keyFormat, Algorithm}, scalar...), nil
}

// Origin returns the zone's name in lower case, with final dot.
func (k *Key) Origin() string { return k.origin }

// Tag returns the key tag (RFC 4034 appendix B).
func (k *Key) Tag() uint16 { return k.tag }

// Public returns the public key in the format of a DNSKEY record: 64 octets (RFC 6605 section 4).
func (k *Key) Public() []byte { return slices.Clone(k.dnskey[len(k.dnskey)-PublicSize:]) }

// String returns the zone and key tag, such as "example.net./55648". It never includes key material.
func (k *Key) String() string { return fmt.Sprintf("%s/%d", k.origin, k.tag) }

// GoString keeps the private part out of %#v.
func (k *Key) GoString() string { return k.String() }

// DNSKEY returns the key's DNSKEY record. Its TTL is 0, which selects the zone's default TTL.
func (k *Key) DNSKEY() zone.Record {
	return zone.Record{Name: k.origin, Type: zone.TypeDNSKEY, Data: slices.Clone(k.dnskey)}
}

// DS returns the DS record that the parent zone needs (RFC 4034 section 5). Its TTL is 0, which selects the parent's default TTL.
func (k *Key) DS() zone.Record {
	return zone.Record{Name: k.origin, Type: zone.TypeDS, Data: slices.Clone(k.ds)}
}

// DNSKEYText returns the key's record in presentation form.
func (k *Key) DNSKEYText() string {
	return fmt.Sprintf("%s IN DNSKEY %d %d %d %s", k.origin, Flags, protocol, Algorithm,
		base64.StdEncoding.EncodeToString(k.Public()))
}

// DSText returns the DS record for the parent zone in presentation form.
func (k *Key) DSText() string {
	return fmt.Sprintf("%s IN DS %d %d %d %X", k.origin, k.tag, Algorithm, dns.SHA256, k.ds[len(k.ds)-sha256.Size:])
}
