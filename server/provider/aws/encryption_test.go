package aws

import (
	"net/http"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// threeDiskRequest returns a request for a machine with a root disk, a kept disk and an ordinary data disk, none of which asks for
// encryption.
func threeDiskRequest(t *testing.T, p *Provider, machineID string) provider.LaunchRequest {
	t.Helper()
	hardware := &provisionrv1.Hardware{Types: []string{"m5.large"}, Disks: []*provisionrv1.Disk{diskToKeep(5), {SizeGib: 6}}}
	request := requestFor(t, p, machineID, &provisionrv1.Wish{Hardware: hardware})
	request.Request.KeptDisks = []uint32{1}
	return request
}

// expectEncrypted checks how many of the three volumes of threeDiskRequest are encrypted.
func (c *fakeEC2) expectEncrypted(t *testing.T, want int) {
	t.Helper()
	got := 0
	for _, v := range c.Volumes() {
		if v.Encrypted {
			got++
		}
	}
	if got != want || len(c.Volumes()) != 3 {
		t.Errorf("%d of %d volumes are encrypted, want %d of 3", got, len(c.Volumes()), want)
	}
}

// The policy has no KMS action, because the policy of the key aws/ebs itself admits whoever may use EBS.
//
// Safeguard: new disks are encrypted although neither the pool nor the account asks for it.
func TestNewDisksAreEncrypted(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	c.Enforce(ec2test.Documented(t))
	p := c.provider(t, "c1", nil)
	launch(t, p, threeDiskRequest(t, p, machine))
	c.expectEncrypted(t, 3)
}

// Safeguard: a launch that was stored without encryption is repeated as it was, and finds its instance.
func TestStoredLaunchStaysUnencrypted(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	request := threeDiskRequest(t, c.provider(t, "c1", nil), machine)
	delete(request.Request.Choice.Extra, extraEncrypt)
	for range 2 {
		launch(t, c.provider(t, "c1", nil), request)
	}
	c.expectEncrypted(t, 0)
	if all := c.Instances(); len(all) != 1 {
		t.Errorf("instances = %v, want one", all)
	}
}

// Safeguard: a replacement attaches its slot's unencrypted kept disk, and creates no encrypted one in its place.
func TestUnencryptedKeptDiskStays(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	first := threeDiskRequest(t, p, "m-1")
	delete(first.Request.Choice.Extra, extraEncrypt)
	launch(t, p, first)
	if err := p.Terminate(t.Context(), "m-1", c.Instances()[0].ID); err != nil {
		t.Fatal(err)
	}
	launch(t, p, threeDiskRequest(t, p, "m-2"))
	c.expectEncrypted(t, 2)
}

func TestThirdPartyServersEncryptOnlyOnRequest(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := (&partialEC2{cloud: c}).provider(t, "c1", nil)
	launch(t, p, threeDiskRequest(t, p, machine))
	c.expectEncrypted(t, 0)
}

func TestTypeWithoutEncryptionIsWarnedAbout(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	m := &partialEC2{cloud: c, responseEdits: map[string]*strings.Replacer{
		"DescribeInstanceTypes": strings.NewReplacer("<encryptionSupport>supported", "<encryptionSupport>unsupported"),
	}}
	p := c.provider(t, "c1", func(c *Config) { c.HTTP = &http.Client{Transport: m} })
	offer, err := p.Resolve(t.Context(), &provisionrv1.Wish{Os: debian(), Hardware: &provisionrv1.Hardware{Types: []string{"m5.large"}}})
	if err != nil {
		t.Fatal(err)
	}
	warned := strings.Contains(strings.Join(offer.GetWarnings(), "\n"), "m5.large cannot attach encrypted volumes")
	if !warned || offer.GetChoices()[0].GetExtra()[extraEncrypt] != "" {
		t.Errorf("got %v, want a warning and no encryption", offer)
	}
}
