package keyfile

import (
	"regexp"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/expirytest"
)

// A keyring is due for a warning when its signing key expires within 30 days and has no successor. Validity periods are given in days
// from today.
func TestWhichKeysAreDue(t *testing.T) {
	const never = expirytest.Never
	key := func(from, until int) expirytest.Key { return expirytest.NewKey(t, from, until) }
	ending, lasting, extended := key(-300, 29), key(-300, 31), key(-300, 5)
	beforeExtension := extended.Binary()
	extended.Extended(900)
	endingSubkey, endingPrimary := key(-300, never).WithSubkey(-300, 5), key(-300, 5).WithSubkey(-200, never)
	rotated, retired := key(-300, never).WithSubkey(-200, 5).WithSubkey(-1, 900), key(-300, never).WithSubkey(-200, -100)
	for name, c := range map[string]struct {
		keyring string
		signer  expirytest.Key
		// due says whether a warning is expected if the key that signs the repository is known, and dueUnknown if it is not. In that
		// case, the key that expires last decides.
		due, dueUnknown bool
	}{
		"31 days left":                  {lasting.Binary(), lasting, false, false},
		"29 days left":                  {ending.Binary(), ending, true, true},
		"armoured":                      {ending.Armoured(), ending, true, true},
		"extended":                      {extended.Binary(), extended, false, false},
		"extended, after its old copy":  {beforeExtension + extended.Binary(), extended, false, false},
		"a successor":                   {ending.Binary() + key(-1, never).Binary(), ending, false, false},
		"a successor in a second block": {ending.Armoured() + key(-1, 900).Armoured(), ending, false, false},
		"a revoked successor":           {ending.Binary() + key(-1, 900).Revoked().Binary(), ending, true, true},
		"an expired predecessor":        {key(-900, -5).Binary() + lasting.Binary(), lasting, false, false},
		// An older key is no successor, but without knowing the signer it might be the one in use.
		"a predecessor without expiry": {key(-900, never).Binary() + ending.Binary(), ending, true, false},
		"the subkey expires":           {endingSubkey.Binary(), endingSubkey, true, true},
		"the subkey's primary expires": {endingPrimary.Binary(), endingPrimary, true, true},
		"a subkey with a successor":    {rotated.Binary(), rotated, false, false},
		// The subkey has expired. Only the signature shows that the primary key, which never expires, is in use.
		"the primary signs again":    {retired.Binary(), retired, false, true},
		"a key from elsewhere signs": {ending.Binary(), lasting, false, true},
		"no key":                     {"hello", ending, false, false},
	} {
		now := time.Now()
		ring := ParseKeyring([]byte(c.keyring), now)
		if d := ring.DeadlineFor([]byte(c.signer.Sign("Suite: stable\n"))); d.Due(now) != c.due || c.due && d.What != "key "+c.signer.ID() {
			t.Errorf("%s: got %+v, want due to be %t for key %s", name, d, c.due, c.signer.ID())
		}
		if d := ring.Deadline(); d.Due(now) != c.dueUnknown {
			t.Errorf("%s, without a signature: got %+v, want due to be %t", name, d, c.dueUnknown)
		}
	}
}

// FuzzKeyring checks that nothing of a keyring but a key's ID and a date reaches the warning.
func FuzzKeyring(f *testing.F) {
	key := expirytest.NewKey(f, -300, 900).WithSubkey(-200, 5)
	f.Add([]byte(key.Binary()), []byte(key.Sign("text")))
	f.Add([]byte(key.Armoured()), []byte(key.Binary()))
	harmless := regexp.MustCompile(`^(key [0-9A-F]{16}){0,2}$`)
	f.Fuzz(func(t *testing.T, content, signed []byte) {
		ring := ParseKeyring(content, time.Now())
		if names := ring.Deadline().What + ring.DeadlineFor(signed).What; !harmless.MatchString(names) {
			t.Errorf("got %q, want only key IDs", names)
		}
	})
}
