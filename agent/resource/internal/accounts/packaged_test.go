package accounts_test

import (
	"testing"

	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

func TestPackageClaims(t *testing.T) {
	const script = "/var/lib/dpkg/info/shop.postinst"
	for _, c := range []struct {
		file, content string
		claims        bool
	}{
		{"/usr/lib/sysusers.d/shop.conf", "u shop - Shop\n", true},
		{"/lib/systemd/system/shop.service", "[Service]\nUser=shop\n", true},
		{"/lib/systemd/system/shop.service", "[Service]\nUser=shopper\n", false},
		{script, "adduser --system --group \\\n\tshop >/dev/null\n", true},
		{script, "USER=\"shop\"\nadduser --quiet --system ${USER}\n", true},
		{script, "# adduser --system shop\nadduser --system --gecos 'a shop user' other\n", false},
		{script, "USER=shop\nchown $USER /srv\n", false},
	} {
		h, _, _ := hosttest.New(t)
		hosttest.Write(t, h, c.file, c.content)
		if got := accounts.PackageClaims(&h, "shop"); (got == c.file) != c.claims {
			t.Errorf("%q: got %q, want a claim: %t", c.content, got, c.claims)
		}
	}
}
