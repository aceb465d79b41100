package dnsserver

import (
	"bytes"
	"encoding/hex"
	"net/netip"
	"testing"
)

func unhex(t *testing.T, text string) []byte {
	t.Helper()
	data, err := hex.DecodeString(text)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// TestCookieVectors checks cookie generation against the test vectors of RFC 9018 appendix A.
func TestCookieVectors(t *testing.T) {
	for name, c := range map[string]struct {
		secret, oldSecret      string
		client                 string
		clientPart, serverPart string
		at                     uint32
	}{
		"A.1 learning": {
			secret: "e5e973e5a6b2a43f48e7dc849e37bfcf", client: "198.51.100.100",
			clientPart: "2464c4abcf10c957", serverPart: "010000005cf79f111f8130c3eee29480", at: 1559731985,
		},
		"A.2 renewed": {
			secret: "e5e973e5a6b2a43f48e7dc849e37bfcf", client: "198.51.100.100",
			clientPart: "2464c4abcf10c957", serverPart: "010000005cf7a871d4a564a1442aca77", at: 1559734385,
		},
		"A.3 another client": {
			secret: "e5e973e5a6b2a43f48e7dc849e37bfcf", client: "203.0.113.203",
			clientPart: "fc93fc62807ddb86", serverPart: "010000005cf7a9acf73a7810aca2381e", at: 1559734700,
		},
		"A.4 rolled over": {
			secret: "445536bcd2513298075a5d379663c962", oldSecret: "dd3bdf9344b678b185a6f5cb60fca715",
			client:     "2001:db8:220:1:59de:d0f4:8769:82b8",
			clientPart: "22681ab97d52c298", serverPart: "010000005cf7c609a6bb79d16625507a", at: 1559741961,
		},
	} {
		var s cookieSecrets
		copy(s[0][:], unhex(t, c.secret))
		copy(s[1][:], unhex(t, c.oldSecret))
		client := netip.MustParseAddr(c.client)
		got := s.appendCookie(nil, unhex(t, c.clientPart), client, c.at)
		if want := unhex(t, c.clientPart+c.serverPart); !bytes.Equal(got, want) {
			t.Errorf("%s: %x, want %x", name, got, want)
		}
		if valid, fresh := s.check(got, client, c.at); !valid || !fresh {
			t.Errorf("%s: not accepted", name)
		}
	}
}

// TestCookieCheck verifies the cookies that clients send in RFC 9018 appendix A, and variations of them that must be rejected.
func TestCookieCheck(t *testing.T) {
	const first, old, fresh = "e5e973e5a6b2a43f48e7dc849e37bfcf", "dd3bdf9344b678b185a6f5cb60fca715", "445536bcd2513298075a5d379663c962"
	const cookieA1 = "2464c4abcf10c957010000005cf79f111f8130c3eee29480"
	for name, c := range map[string]struct {
		secret, oldSecret string
		client, cookie    string
		at                uint32
		valid, fresh      bool
	}{
		"just issued":          {secret: first, client: "198.51.100.100", cookie: cookieA1, at: 1559731985, valid: true, fresh: true},
		"A.2: 40 minutes":      {secret: first, client: "198.51.100.100", cookie: cookieA1, at: 1559734385, valid: true},
		"an hour and a second": {secret: first, client: "198.51.100.100", cookie: cookieA1, at: 1559731985 + 3601},
		"four minutes ahead":   {secret: first, client: "198.51.100.100", cookie: cookieA1, at: 1559731985 - 240, valid: true, fresh: true},
		"six minutes ahead":    {secret: first, client: "198.51.100.100", cookie: cookieA1, at: 1559731985 - 360},
		"A.3: reserved octets": {
			secret: first, client: "203.0.113.203",
			cookie: "fc93fc62807ddb8601abcdef5cf78f71a314227b6679ebf5", at: 1559727985 + 60, valid: true, fresh: true,
		},
		"A.4: previous secret": {
			secret: fresh, oldSecret: old, client: "2001:db8:220:1:59de:d0f4:8769:82b8",
			cookie: "22681ab97d52c298010000005cf7c57926556bd0934c72f8", at: 1559741961, valid: true,
		},
		"secret forgotten": {
			secret: fresh, client: "2001:db8:220:1:59de:d0f4:8769:82b8",
			cookie: "22681ab97d52c298010000005cf7c57926556bd0934c72f8", at: 1559741961,
		},
		"another address":       {secret: first, client: "198.51.100.101", cookie: cookieA1, at: 1559731985},
		"another version":       {secret: first, client: "198.51.100.100", cookie: "2464c4abcf10c957020000005cf79f111f8130c3eee29480", at: 1559731985},
		"client's part only":    {secret: first, client: "198.51.100.100", cookie: cookieA1[:16], at: 1559731985},
		"too short":             {secret: first, client: "198.51.100.100", cookie: cookieA1[:44], at: 1559731985},
		"longer":                {secret: first, client: "198.51.100.100", cookie: cookieA1 + "00", at: 1559731985},
		"other client's cookie": {secret: first, client: "198.51.100.100", cookie: "3464c4abcf10c957010000005cf79f111f8130c3eee29480", at: 1559731985},
		"unset current secret":  {client: "198.51.100.100", cookie: zeroKeyCookie(t), at: 1559731985},
		"unset previous secret": {secret: first, client: "198.51.100.100", cookie: zeroKeyCookie(t), at: 1559731985},
	} {
		var s cookieSecrets
		copy(s[0][:], unhex(t, c.secret))
		copy(s[1][:], unhex(t, c.oldSecret))
		valid, fresh := s.check(unhex(t, c.cookie), netip.MustParseAddr(c.client), c.at)
		if valid != c.valid || fresh != c.fresh {
			t.Errorf("%s: valid %v fresh %v, want %v %v", name, valid, fresh, c.valid, c.fresh)
		}
	}
}

// zeroKeyCookie returns a cookie signed with the all-zero key, which anybody could forge.
func zeroKeyCookie(t *testing.T) string {
	var none cookieSecrets
	return hex.EncodeToString(none.appendCookie(nil, unhex(t, "2464c4abcf10c957"), netip.MustParseAddr("198.51.100.100"), 1559731985))
}
