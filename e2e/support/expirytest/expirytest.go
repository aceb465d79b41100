// Package expirytest makes certificates and OpenPGP keys that expire. All times are in days from now.
package expirytest

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/armor"
	"github.com/ProtonMail/go-crypto/openpgp/clearsign"
	"github.com/ProtonMail/go-crypto/openpgp/packet"
)

// Never, passed as until, makes an OpenPGP key that does not expire.
const Never = 0

func day(n int) time.Time { return time.Now().UTC().AddDate(0, 0, n) }

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Certificate returns a PEM certificate that is valid between the given days. If name ends in CA, it is a CA certificate.
func Certificate(t testing.TB, name, issuer string, from, until int) string {
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: day(from), NotAfter: day(until),
		BasicConstraintsValid: true, IsCA: strings.HasSuffix(name, "CA"),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, &x509.Certificate{Subject: pkix.Name{CommonName: issuer}}, public, private)
	check(t, err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

// Key is an OpenPGP key.
type Key struct {
	t      testing.TB
	entity *openpgp.Entity
}

func validityConfig(from, until int) *packet.Config {
	c := &packet.Config{Algorithm: packet.PubKeyAlgoEdDSA, Time: func() time.Time { return day(from) }}
	if until != Never {
		c.KeyLifetimeSecs = uint32(until-from) * 24 * 60 * 60
	}
	return c
}

// NewKey returns a primary key that can sign, with a subkey for encryption.
func NewKey(t testing.TB, from, until int) Key {
	entity, err := openpgp.NewEntity("Vendor", "", "", validityConfig(from, until))
	check(t, err)
	return Key{t, entity}
}

// WithSubkey adds a signing subkey, which Sign then uses instead of the primary key.
func (k Key) WithSubkey(from, until int) Key {
	check(k.t, k.entity.AddSigningSubkey(validityConfig(from, until)))
	return k
}

// Extended adds a self-signature with another expiry, and keeps the earlier one.
func (k Key) Extended(until int) Key {
	identity := k.entity.PrimaryIdentity()
	signature := *identity.SelfSignature
	signature.CreationTime, signature.Notations = day(-1), nil
	signature.KeyLifetimeSecs = new(uint32(day(until).Sub(k.entity.PrimaryKey.CreationTime).Seconds()))
	check(k.t, signature.SignUserId(identity.Name, k.entity.PrimaryKey, k.entity.PrivateKey, nil))
	identity.Signatures = append(identity.Signatures, &signature)
	return k
}

// Revoked revokes the key.
func (k Key) Revoked() Key {
	check(k.t, k.entity.RevokeKey(packet.KeyCompromised, "", nil))
	return k
}

func (k Key) signer() *packet.PrivateKey {
	key, ok := k.entity.SigningKey(time.Now())
	if !ok {
		k.t.Fatal("the key cannot sign")
	}
	return key.PrivateKey
}

// ID returns the ID of the key or subkey that signs.
func (k Key) ID() string { return k.signer().KeyIdString() }

// Binary returns the public key.
func (k Key) Binary() string {
	var out bytes.Buffer
	check(k.t, k.entity.Serialize(&out))
	return out.String()
}

// Armoured returns the public key as text.
func (k Key) Armoured() string {
	return k.armour(openpgp.PublicKeyType, strings.NewReader(k.Binary()))
}

// Sign returns the text with a cleartext signature, like apt's InRelease file.
func (k Key) Sign(text string) string {
	var out bytes.Buffer
	w, err := clearsign.Encode(&out, k.signer(), nil)
	check(k.t, err)
	_, err = io.WriteString(w, text)
	check(k.t, err)
	check(k.t, w.Close())
	// The library leaves out the armour's checksum here, without which GnuPG 2.2 misreads some signatures.
	block, _ := clearsign.Decode(out.Bytes())
	message, _, _ := strings.Cut(out.String(), "-----BEGIN "+openpgp.SignatureType)
	return message + k.armour(openpgp.SignatureType, block.ArmoredSignature.Body)
}

func (k Key) armour(blockType string, packets io.Reader) string {
	var out bytes.Buffer
	w, err := armor.Encode(&out, blockType, nil)
	check(k.t, err)
	_, err = io.Copy(w, packets)
	check(k.t, err)
	check(k.t, w.Close())
	return out.String() + "\n"
}
