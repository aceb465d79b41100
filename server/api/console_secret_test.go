package api

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/pki"
)

func TestConsoleSetsASecretAndNeverShowsIt(t *testing.T) {
	c, browser, _ := editing(t)
	const address = "/secrets/set?name=key"
	after := func(page tab, phrase, want string) {
		t.Helper()
		if got, err := c.authority.OpenSecret(c.store.Read().Secret("key")); err != nil || string(got) != want {
			t.Errorf("after %q the value is %q (%v), want %q", phrase, got, err, want)
		}
		if all := page.shows(phrase).text + page.form.Encode() + c.log.String(); strings.Contains(all, "s3cret") {
			t.Errorf("after %q the value is shown or logged: %.3000s", phrase, all)
		}
	}
	c.tab(browser, "/secrets/set?name=Key").shows("at most 63 lower-case letters")
	creates := c.tab(browser, address)
	after(c.tab(browser, address).shows("secret key is created").press("value=+s3cret"), "1 secret", " s3cret")

	c.commit(c.poolWith("db", "files: [{path: /etc/key, secret: key}]"))
	form := c.tab(browser, address).shows("revision 1, is replaced", "pool db gets a new value")
	after(form.press("value=&lines="), "exactly one", " s3cret")
	after(form.press("value=s3cret&lines=s3cret"), "exactly one", " s3cret")
	after(form.press("lines="+strings.Repeat("s3cret", 11000)), "65536 bytes", " s3cret")

	inAddress, asViewer := form, form
	inAddress.path += "?value=ignored"
	after(inAddress.press(""), "exactly one", " s3cret")
	c.user("viewer", viewer)
	asViewer.browser = c.web(c.cert(pki.User, "viewer"))
	after(asViewer.press("value=s3cret"), "Forbidden", " s3cret")

	replaces := c.tab(browser, address)
	for range 2 {
		after(form.press("lines=s3cret%0D%0Aend%0D%0A"), "key 2", "s3cret\nend\n")
	}
	for _, outdated := range []tab{creates, replaces} {
		after(outdated.press("value=s3cret"), "has changed since the form was shown", "s3cret\nend\n")
	}
}
