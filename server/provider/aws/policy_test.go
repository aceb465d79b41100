package aws

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	iam "github.com/provisionr/provisionr/internal/api/permissions"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// use is what a manifest asks of an account.
type use struct {
	wish  *provisionrv1.Wish
	role  string
	rules int
	bakes bool
}

// live takes one machine through its life.
func (u use) live(t *testing.T, c *cloud) error {
	ctx, p := t.Context(), c.provider(t, "c1", func(c *Config) { c.Spec.RoleArn = u.role })
	if u.bakes {
		return bake(t, c, p)
	}
	wish := &provisionrv1.Wish{
		Pool: "zk", Os: debian(),
		Hardware: u.wish.GetHardware(), Image: u.wish.GetImage(), Placement: u.wish.GetPlacement(), Spot: u.wish.GetSpot(),
	}
	firewall := provider.Firewall{ClusterID: "c1", Pool: "zk"}
	if err := p.EnsureFirewall(ctx, firewall); err != nil {
		return err
	}
	offer, err := p.Resolve(ctx, wish)
	if err != nil {
		return err
	}
	request := &provisionrv1.LaunchRequest{
		MachineId: "m-1", ClusterId: "c1", Pool: "zk", Slot: "zk-1",
		Hardware: wish.Hardware, Placement: wish.Placement, Choice: offer.Choices[0],
	}
	for _, address := range wish.GetPlacement().GetPublicAddresses() {
		request.PublicAddress = address
	}
	made, err := p.Launch(ctx, provider.LaunchRequest{Request: request})
	if err != nil {
		return err
	}
	for port := range uint16(1 + u.rules) {
		firewall.Rules = append(firewall.Rules,
			provider.FirewallRule{Protocol: "tcp", First: 1000 + 2*port, Last: 1000 + 2*port, From: netip.MustParsePrefix("10.0.0.0/8")})
	}
	_, account := p.Account(ctx)
	_, console := p.Console(ctx, "m-1", made.ProviderID)
	listed(t, p)
	return errors.Join(account, console, p.EnsureFirewall(ctx, firewall), p.Restart(ctx, "m-1", made.ProviderID),
		p.Terminate(ctx, "m-1", made.ProviderID), p.Terminate(ctx, "m-1", made.ProviderID), p.DeleteFirewall(ctx, "zk"))
}

func TestSmallestManifestNeedsOnlyTheBasicPolicy(t *testing.T) {
	if err := (use{}).live(t, startCloud(t, ec2test.Config{NeverSpot: true})); err != nil {
		t.Error(err)
	}
}

func TestEachFeatureNeedsItsRowAndNoMore(t *testing.T) {
	uses := map[string]use{
		"large-firewalls":    {rules: 70},
		"reserved-addresses": {wish: &provisionrv1.Wish{Placement: &provisionrv1.Placement{PublicAddresses: ec2test.Elastic()[:1]}}},
		"disk-keys":          {wish: &provisionrv1.Wish{Hardware: &provisionrv1.Hardware{RootDisk: &provisionrv1.Disk{Key: "alias/machines"}}}},
		"image-parameter":    {wish: &provisionrv1.Wish{Image: &provisionrv1.Image{Parameter: debianParameter("12", "amd64")}}},
		"identity":           {wish: &provisionrv1.Wish{Placement: &provisionrv1.Placement{Identity: "machines"}}},
		"spot":               {wish: &provisionrv1.Wish{Spot: &provisionrv1.Spot{}}},
		"bake":               {bakes: true},
		"assume-role":        {role: "arn:aws:iam::123456789012:role/provisionr"},
	}
	if rows := len(iam.AWS.Features()); rows != len(uses)+2 { // TestCheckQuota and the tests of balancers have the others
		t.Errorf("the policy has %d features, want %d", rows, len(uses)+2)
	}
	for row, u := range uses {
		t.Run(row, func(t *testing.T) {
			c := startCloud(t, ec2test.Config{NeverSpot: true})
			c.Enforce(ec2test.Documented(t, row))
			if err := u.live(t, c); err != nil {
				t.Errorf("with its row: %v", err)
			}
			c = startCloud(t, ec2test.Config{NeverSpot: true})
			c.Expect("UnauthorizedOperation")
			if u.live(t, c) == nil {
				t.Error("it works without its row")
			}
		})
	}
}

func TestExternalIDOfAProfile(t *testing.T) {
	c := startCloud(t, ec2test.Config{})
	c.Enforce(ec2test.Documented(t, "assume-role"))
	path := filepath.Join(t.TempDir(), "config")
	text := fmt.Sprintf("[profile base]\naws_access_key_id = %s\naws_secret_access_key = %s\n"+
		"[profile theirs]\nrole_arn = arn:aws:iam::123456789012:role/provisionr\nexternal_id = agreed\nsource_profile = base\n",
		c.Config().AccessKeyID, c.Config().SecretAccessKey)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_CONFIG_FILE", path)
	t.Setenv("AWS_ENDPOINT_URL", c.url) // the chain has a client of its own
	t.Setenv("AWS_ENDPOINT_URL_STS", c.url)
	sent := make(chan string, 1)
	c.Inject(func(call ec2test.Call) ec2test.Fault {
		if call.Action == "AssumeRole" && call.N == 1 {
			sent <- call.Params.Get("ExternalId")
		}
		return ec2test.Fault{}
	})
	listed(t, c.provider(t, "c1", func(c *Config) { c.Spec.Profile = "theirs" }))
	if len(sent) != 1 || <-sent != "agreed" {
		t.Error("the role was not assumed with the external ID")
	}
}

func TestTypeMustAttachAllVolumes(t *testing.T) {
	c := startCloud(t, ec2test.Config{})
	// The server's model is older than this field.
	m := &maimed{cloud: c, edits: map[string]*strings.Replacer{
		"DescribeInstanceTypes": strings.NewReplacer("<ebsInfo>", "<ebsInfo><maximumEbsAttachments>2</maximumEbsAttachments>"),
	}}
	p := c.provider(t, "c1", func(c *Config) { c.HTTP = &http.Client{Transport: m} })
	hardware := &provisionrv1.Hardware{Types: []string{"m5.large"}, Disks: []*provisionrv1.Disk{keep(5)}}
	wish := &provisionrv1.Wish{Os: debian(), Hardware: hardware}
	if _, err := p.Resolve(t.Context(), wish); err != nil {
		t.Error(err)
	}
	wish.Hardware.Disks = append(wish.Hardware.Disks, keep(5))
	_, err := p.Resolve(t.Context(), wish)
	if provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), "attaches 2 volumes") {
		t.Errorf("got %v, want a refusal of three volumes", err)
	}
}
