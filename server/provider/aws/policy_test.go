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

// scenario describes the optional features that a manifest uses, each of which needs additional IAM permissions.
type scenario struct {
	wish               *provisionrv1.Wish // the pool's requirements
	roleARN            string
	extraFirewallRules int
	buildsImage        bool
}

// run takes a machine from launch to termination with the scenario's features, or creates and deletes an image.
func (s scenario) run(t *testing.T, c *fakeEC2) error {
	ctx, p := t.Context(), c.provider(t, "c1", func(c *Config) { c.Spec.RoleArn = s.roleARN })
	if s.buildsImage {
		return captureAndDeleteImage(t, c, p)
	}
	wish := &provisionrv1.Wish{
		Pool: "zk", Os: debian(),
		Hardware: s.wish.GetHardware(), Image: s.wish.GetImage(), Placement: s.wish.GetPlacement(), Spot: s.wish.GetSpot(),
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
	for port := range uint16(1 + s.extraFirewallRules) {
		firewall.Rules = append(firewall.Rules,
			provider.FirewallRule{Protocol: "tcp", First: 1000 + 2*port, Last: 1000 + 2*port, From: netip.MustParsePrefix("10.0.0.0/8")})
	}
	_, accountErr := p.Account(ctx)
	_, consoleErr := p.Console(ctx, "m-1", made.ProviderID)
	listByMachine(t, p)
	return errors.Join(accountErr, consoleErr, p.EnsureFirewall(ctx, firewall), p.Restart(ctx, "m-1", made.ProviderID),
		p.Terminate(ctx, "m-1", made.ProviderID), p.Terminate(ctx, "m-1", made.ProviderID), p.DeleteFirewall(ctx, "zk"))
}

func TestSmallestManifestNeedsOnlyTheBasicPolicy(t *testing.T) {
	if err := (scenario{}).run(t, startFakeEC2(t, ec2test.Config{NeverSpot: true})); err != nil {
		t.Error(err)
	}
}

// TestEachFeatureNeedsItsRowAndNoMore checks the manual's table of IAM permissions, which has a row for each optional feature. A
// feature must work with the basic policy plus its row, and fail with the basic policy alone.
func TestEachFeatureNeedsItsRowAndNoMore(t *testing.T) {
	scenarios := map[string]scenario{
		"large-firewalls":    {extraFirewallRules: 70},
		"reserved-addresses": {wish: &provisionrv1.Wish{Placement: &provisionrv1.Placement{PublicAddresses: ec2test.Elastic()[:1]}}},
		"disk-keys":          {wish: &provisionrv1.Wish{Hardware: &provisionrv1.Hardware{RootDisk: &provisionrv1.Disk{Key: "alias/machines"}}}},
		"image-parameter":    {wish: &provisionrv1.Wish{Image: &provisionrv1.Image{Parameter: debianParameter("12", "amd64")}}},
		"identity":           {wish: &provisionrv1.Wish{Placement: &provisionrv1.Placement{Identity: "machines"}}},
		"spot":               {wish: &provisionrv1.Wish{Spot: &provisionrv1.Spot{}}},
		"bake":               {buildsImage: true},
		"assume-role":        {roleARN: "arn:aws:iam::123456789012:role/provisionr"},
	}
	if rows := len(iam.AWS.Features()); rows != len(scenarios)+2 { // TestCheckQuota and the tests of balancers cover the other two
		t.Errorf("the policy has %d features, want %d", rows, len(scenarios)+2)
	}
	for row, s := range scenarios {
		t.Run(row, func(t *testing.T) {
			c := startFakeEC2(t, ec2test.Config{NeverSpot: true})
			c.Enforce(ec2test.Documented(t, row))
			if err := s.run(t, c); err != nil {
				t.Errorf("with its row: %v", err)
			}
			c = startFakeEC2(t, ec2test.Config{NeverSpot: true})
			c.Expect("UnauthorizedOperation")
			if s.run(t, c) == nil {
				t.Error("the feature works without its permissions, want an error")
			}
		})
	}
}

func TestExternalIDOfAProfile(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	c.Enforce(ec2test.Documented(t, "assume-role"))
	path := filepath.Join(t.TempDir(), "config")
	text := fmt.Sprintf("[profile base]\naws_access_key_id = %s\naws_secret_access_key = %s\n"+
		"[profile theirs]\nrole_arn = arn:aws:iam::123456789012:role/provisionr\nexternal_id = agreed\nsource_profile = base\n",
		c.Config().AccessKeyID, c.Config().SecretAccessKey)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_CONFIG_FILE", path)
	t.Setenv("AWS_ENDPOINT_URL", c.url) // the SDK's credential chain does not use the provider's HTTP client
	t.Setenv("AWS_ENDPOINT_URL_STS", c.url)
	sent := make(chan string, 1)
	c.Inject(func(call ec2test.Call) ec2test.Fault {
		if call.Action == "AssumeRole" && call.N == 1 {
			sent <- call.Params.Get("ExternalId")
		}
		return ec2test.Fault{}
	})
	listByMachine(t, c.provider(t, "c1", func(c *Config) { c.Spec.Profile = "theirs" }))
	if len(sent) != 1 || <-sent != "agreed" {
		t.Error("the role was not assumed with the external ID")
	}
}

func TestTypeMustAttachAllVolumes(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	// Add the field to the response, because the fake EC2's API model predates it.
	m := &partialEC2{cloud: c, responseEdits: map[string]*strings.Replacer{
		"DescribeInstanceTypes": strings.NewReplacer("<ebsInfo>", "<ebsInfo><maximumEbsAttachments>2</maximumEbsAttachments>"),
	}}
	p := c.provider(t, "c1", func(c *Config) { c.HTTP = &http.Client{Transport: m} })
	hardware := &provisionrv1.Hardware{Types: []string{"m5.large"}, Disks: []*provisionrv1.Disk{diskToKeep(5)}}
	wish := &provisionrv1.Wish{Os: debian(), Hardware: hardware}
	if _, err := p.Resolve(t.Context(), wish); err != nil {
		t.Error(err)
	}
	wish.Hardware.Disks = append(wish.Hardware.Disks, diskToKeep(5))
	_, err := p.Resolve(t.Context(), wish)
	if provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), "attaches 2 volumes") {
		t.Errorf("got %v, want a refusal of three volumes", err)
	}
}
