//go:build machine

package aws

//test:run long

import (
	"maps"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/server/provider"
)

// TestConformsToLess runs the provider conformance suite against an incomplete EC2-compatible server. The server ignores client tokens,
// filters and page sizes, and lacks several actions and the Parameter Store. Its images name no root device, and none belongs to
// Debian's account.
func TestConformsToLess(t *testing.T) {
	providertest.RunVirtual(t, partialEC2Suite)
}

func partialEC2Suite(t *testing.T) providertest.Config {
	c := startInMemoryEC2(t, ec2test.Config{Seed: 4})
	m := &partialEC2{cloud: c, ignoredParams: []string{"Filter", "MaxResults", "ClientToken", "Owner"}, missingActions: map[string]cannedResponse{
		"DescribeInstanceStatus":        unimplementedResponses()["code"],
		"DescribeSpotInstanceRequests":  unimplementedResponses()["501"],
		"DescribeInstanceTypeOfferings": unimplementedResponses()["404"],
		"DescribeRegions":               unimplementedResponses()["405"],
		"DescribePlacementGroups":       unimplementedResponses()["501"],
	}, responseEdits: map[string]*strings.Replacer{
		"DescribeImages": strings.NewReplacer(debianOwner, "000000000000", "<rootDeviceName>/dev/xvda</rootDeviceName>", ""),
	}}
	s := suiteConfig(t, c)
	s.Many = 20
	s.New = func(t *testing.T, cluster string) provider.Provider { return m.provider(t, cluster, nil) }
	s.Cloud.NoCredentials = func(t *testing.T, cluster string) provider.Provider {
		return m.provider(t, cluster, func(c *Config) { c.Spec.Profile = "nobody" })
	}
	s.Cloud.WrongCredentials = func(t *testing.T, cluster string) provider.Provider {
		return m.provider(t, cluster, func(c *Config) { c.Spec.Profile = "wrong" })
	}
	maps.Copy(s.Without, map[providertest.Case]string{
		providertest.Pagination:       "the case counts the calls for full pages",
		providertest.ConcurrentLaunch: "concurrent launches can only be deduplicated with client tokens",
	})
	return s
}
