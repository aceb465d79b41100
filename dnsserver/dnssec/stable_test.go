package dnssec

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// TestSignaturesAreStable: servers of different releases sign a zone with the same octets, also where the library has rules of its
// own: with a key whose tag is 0, and at a name that only begins with an asterisk.
func TestSignaturesAreStable(t *testing.T) {
	zero, err := Parse(testOrigin, binary.BigEndian.AppendUint32(append([]byte{keyFormat, Algorithm}, make([]byte, 28)...), 72126))
	if err != nil || zero.Tag() != 0 {
		t.Fatal(zero, err)
	}
	other, err := Parse(testOrigin, rfcKey(t))
	if err != nil {
		t.Fatal(err)
	}
	h := sha256.New()
	for _, keys := range [][]KeyState{{{zero, Active}, {other, Published}}, {{zero, Retired}, {other, Active}}} {
		base := build(t, zone.Presigned, 7, append(sample(t), zone.Text("*a."+testOrigin, "x"), zone.Text("a;b."+testOrigin, "x"))...)
		fmt.Fprintln(h, contents(signAll(t, newSigner(t, testSigned, keys...), base, nil)))
	}
	if got := fmt.Sprintf("%x", h.Sum(nil)); got != "dbcce710f8ddf51ed75e061869054676ae2562db339f4b3facd1802f4fc04571" {
		t.Errorf("the zones' digest is %s", got)
	}
}
