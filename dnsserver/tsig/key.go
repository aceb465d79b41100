package tsig

import (
	"cmp"
	"crypto"
	"fmt"
	"strings"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/internal/wire"
)

// Algorithm is the HMAC algorithm of a key.
type Algorithm uint8

// The supported algorithms; the zero value is invalid.
const (
	SHA256 Algorithm = iota + 1
	SHA384
	SHA512
)

// ParseAlgorithm parses an algorithm name such as "hmac-sha256". A trailing dot is optional. The empty string means hmac-sha256.
func ParseAlgorithm(name string) (Algorithm, error) {
	for a := SHA256; a <= SHA512; a++ {
		if strings.ToLower(cmp.Or(strings.TrimSuffix(name, "."), SHA256.String())) == a.String() {
			return a, nil
		}
	}
	return 0, fmt.Errorf("tsig algorithm %q is not one of hmac-sha256, hmac-sha384, hmac-sha512", name)
}

// String returns the algorithm's name without final dot.
func (a Algorithm) String() string {
	switch a {
	case SHA256:
		return "hmac-sha256"
	case SHA384:
		return "hmac-sha384"
	case SHA512:
		return "hmac-sha512"
	}
	return "none"
}

func (a Algorithm) hash() crypto.Hash {
	switch a {
	case SHA384:
		return crypto.SHA384
	case SHA512:
		return crypto.SHA512
	}
	return crypto.SHA256
}

// MinSecret is the shortest secret that a key may have, in octets.
const MinSecret = 16

// Key is a named secret that two servers share. It is immutable. Printing it shows only its name and algorithm. The zero value means no
// key.
type Key struct {
	// name is in lower case. owner is the same name as it appears in an unpacked message: escaped, with a trailing dot.
	name, owner string
	algorithm   Algorithm
	secret      string
}

// NewKey returns a key. The name must be a domain name, with optional final dot, and the secret at least [MinSecret] octets.
func NewKey(name string, algorithm Algorithm, secret []byte) (Key, error) {
	if algorithm < SHA256 || algorithm > SHA512 {
		return Key{}, fmt.Errorf("tsig key %q: no algorithm", name)
	}
	if len(secret) < MinSecret {
		return Key{}, fmt.Errorf("tsig key %q: its secret has %d octets, fewer than %d", name, len(secret), MinSecret)
	}
	k := Key{name: strings.ToLower(strings.TrimSuffix(name, ".")), algorithm: algorithm, secret: string(secret)}
	packed := make([]byte, wire.MaxName)
	_, err := dns.PackDomainName(strings.ReplaceAll(k.name, `\`, `\\`)+".", packed, 0, nil, false)
	if err == nil {
		k.owner, _, err = dns.UnpackDomainName(packed, 0)
	}
	if err != nil || k.name == "" {
		return Key{}, fmt.Errorf("tsig key %q: not a name of at most %d octets in labels of 1 to %d", name, wire.MaxName, wire.MaxLabel)
	}
	return k, nil
}

// IsZero reports whether k is the zero Key.
func (k Key) IsZero() bool { return k.name == "" }

// Name returns the key's name in lower case, without final dot.
func (k Key) Name() string { return k.name }

// Algorithm returns the key's algorithm.
func (k Key) Algorithm() Algorithm { return k.algorithm }

// Format implements [fmt.Formatter], so that no verb prints the secret.
func (k Key) Format(f fmt.State, _ rune) {
	// A formatter cannot report an error.
	_, _ = fmt.Fprintf(f, "%s:%s", k.algorithm, k.Name())
}
