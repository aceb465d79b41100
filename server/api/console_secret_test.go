package api

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/pki"
)

func TestConsoleSetsASecretAndNeverShowsIt(t *testing.T) {
	c, browser, _ := newConsoleWithWebPool(t)
	const address = "/secrets/set?name=key"
	// check verifies that the page contains phrase, that the stored value is want, and that the value is neither shown nor logged.
	check := func(page tab, phrase, want string) {
		t.Helper()
		if got, err := c.authority.OpenSecret(c.store.Read().Secret("key")); err != nil || string(got) != want {
			t.Errorf("after %q the value is %q (%v), want %q", phrase, got, err, want)
		}
		if all := page.wantText(phrase).text + page.form.Encode() + c.log.String(); strings.Contains(all, "s3cret") {
			t.Errorf("after %q the value is shown or logged: %.3000s", phrase, all)
		}
	}
	c.tab(browser, "/secrets/set?name=Key").wantText("at most 63 lower-case letters")
	// Create the secret. A second form stays open, to be submitted at the end.
	staleCreateForm := c.tab(browser, address)
	check(c.tab(browser, address).wantText("secret key is created").submit("value=+s3cret"), "1 secret", " s3cret")

	c.commit(c.poolWith("db", "files: [{path: /etc/key, secret: key}]"))
	form := c.tab(browser, address).wantText("revision 1, is replaced", "pool db gets a new value")
	// Invalid submissions leave the value unchanged: no value, two values, a value that is too long or is in the URL, or a viewer's.
	check(form.submit("value=&lines="), "exactly one", " s3cret")
	check(form.submit("value=s3cret&lines=s3cret"), "exactly one", " s3cret")
	check(form.submit("lines="+strings.Repeat("s3cret", 11000)), "65536 bytes", " s3cret")

	inAddress, asViewer := form, form
	inAddress.path += "?value=ignored"
	check(inAddress.submit(""), "exactly one", " s3cret")
	c.putUser("viewer", viewer)
	asViewer.browser = c.httpClient(c.cert(pki.User, "viewer"))
	check(asViewer.submit("value=s3cret"), "Forbidden", " s3cret")

	// Replace the value. Submitting the form twice creates only one revision.
	staleReplaceForm := c.tab(browser, address)
	for range 2 {
		check(form.submit("lines=s3cret%0D%0Aend%0D%0A"), "key 2", "s3cret\nend\n")
	}
	// Forms that were opened before the change are refused.
	for _, outdated := range []tab{staleCreateForm, staleReplaceForm} {
		check(outdated.submit("value=s3cret"), "has changed since the form was shown", "s3cret\nend\n")
	}
}
