package expiry_test

import (
	"encoding/pem"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/expirytest"
	"github.com/provisionr/provisionr/internal/pki/expiry"
)

func TestWhichCertificatesAreDue(t *testing.T) {
	// Validity periods are given in days from now.
	leaf := func(from, until int) string { return expirytest.Certificate(t, "www", "middle CA", from, until) }
	middle := func(until int) string { return expirytest.Certificate(t, "middle CA", "root CA", -900, until) }
	root := func(name string, until int) string {
		return expirytest.Certificate(t, name+" CA", name+" CA", -900, until)
	}
	der, _ := pem.Decode([]byte(leaf(-300, 5)))
	const key = "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n"
	for name, c := range map[string]struct{ content, want string }{
		"no certificate":               {"hello", ""},
		"31 days left":                 {leaf(-300, 31), ""},
		"29 days left":                 {leaf(-300, 29), "the certificate expires"},
		"expired":                      {leaf(-300, -1), "the certificate expired"},
		"DER":                          {string(der.Bytes), "the certificate expires"},
		"after its key":                {key + leaf(-300, 5) + middle(900), "certificate 1 of 2 expires"},
		"indented":                     {strings.ReplaceAll("cert: |\n"+leaf(-300, 5), "\n", "\n  "), "the certificate expires"},
		"90 days, about to be renewed": {leaf(-61, 29), ""},
		"90 days, not renewed":         {leaf(-68, 22), "the certificate expires"},
		"6 days, about to be renewed":  {leaf(-4, 2), ""},
		"with a successor":             {leaf(-300, 5) + leaf(-1, 300), ""},
		"an old issuer":                {leaf(-1, 300) + middle(5) + root("root", 900), "certificate 2 of 3 expires"},
		"an issuer with a successor":   {leaf(-1, 300) + middle(5) + middle(900), ""},
		"an unrelated old root":        {leaf(-1, 300) + root("old", -5), ""},
		"a chain in reverse":           {root("root", 900) + middle(900) + leaf(-300, 5), "certificate 3 of 3 expires"},
		"a bundle with old roots":      {root("old", -5) + root("ageing", 5) + root("new", 900), ""},
		"a bundle of only old roots":   {root("old", -5) + root("ageing", 5), "certificate 2 of 2 expires"},
		"authorities in a circle":      {middle(5) + expirytest.Certificate(t, "root CA", "middle CA", -900, 900), ""},
	} {
		got := ""
		if d := expiry.OfCertificates([]byte(c.content)); d.Due(time.Now()) {
			got, _, _ = strings.Cut(d.Describe(time.Now()), " on ")
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// FuzzOfCertificates checks that a warning leaks none of the file's content except a date.
func FuzzOfCertificates(f *testing.F) {
	chain := []byte(expirytest.Certificate(f, "www", "CA", -300, 5) + expirytest.Certificate(f, "CA", "CA", -300, 5))
	der, _ := pem.Decode(chain)
	f.Add(chain)
	f.Add(der.Bytes)
	harmless := regexp.MustCompile(`^(|the certificate|certificate [1-9]\d* of \d+)$`)
	f.Fuzz(func(t *testing.T, content []byte) {
		if d := expiry.OfCertificates(content); !harmless.MatchString(d.What) || d.Notice > expiry.Notice {
			t.Errorf("got %+v, want a generic name and at most the default notice period", d)
		}
	})
}
