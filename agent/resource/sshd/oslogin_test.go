package sshd

import (
	"strings"
	"testing"
	"time"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"

	"github.com/provisionr/provisionr/internal/machine/sshdconf"
)

// Google's OS Login block stays where it is in sshd_config and keeps TrustedUserCAKeys. The cluster's authority is trusted through
// AuthorizedKeysFile instead.
func TestOSLoginKeepsItsPlaceAndItsAuthority(t *testing.T) {
	const block = osLoginStart + " Do not edit this section. ####\nTrustedUserCAKeys /etc/ssh/oslogin_trustedca.pub\n" + osLoginEnd
	const include = sshdconf.Include + "\n"
	for before, after := range map[string]string{
		block + include + "UsePAM yes\n": block + include + "UsePAM yes\n",
		block + "UsePAM yes\n":           block + include + "UsePAM yes\n",
		include + block:                  include + block,
	} {
		m := newMachine(t)
		m.write(mainPath, before)
		s := m.state(&agentv1.Ssh{Certificates: true}, &certifier{renewAt: time.Now().Add(time.Hour)}, &agentv1.User{Name: "ops", Admin: true})
		m.mustConverge(newCertificates(s, &m.host))
		m.mustConverge(newConfig(s, &m.host))
		if got := m.read(mainPath); got != after {
			t.Errorf("sshd_config is %q, want %q", got, after)
		}
		if got := m.read(dropInPath); strings.Contains(got, "TrustedUserCAKeys") || !strings.Contains(got, "keys2 "+principalsDir+"/%u\n") {
			t.Errorf("the drop-in is %q, want AuthorizedKeysFile instead of TrustedUserCAKeys", got)
		}
		if got, want := m.read(principalsDir+"/ops"), `cert-authority,principals="ops,role:admin" ssh-ed25519 AAAAca`+"\n"; got != want {
			t.Errorf("ops admits %q, want %q", got, want)
		}
	}
}
