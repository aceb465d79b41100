package dnssec

import (
	"strings"
	"testing"
)

// A name of 255 octets cannot grow, so its successor increments the last octet of the first label that is below 0xff.
func TestSuccessorIncrementsOctetsThatAreNotUTF8(t *testing.T) {
	origin := strings.Repeat("\x01a", 125) + "\x00"
	got := successor([]byte("\x03a\x80\xff"+origin), []byte(origin))
	if want := "\x02a\x81" + origin; string(got) != want {
		t.Errorf("successor = %q, want %q", got, want)
	}
}
